//! A DNS server with scripted answers.

use std::{
    collections::BTreeMap,
    io,
    net::{IpAddr, SocketAddr},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use hickory_proto::{
    op::{Edns, Message, OpCode, ResponseCode},
    rr::{Name, RData, Record, RecordType, rdata},
};
use jaco_model::sync::LockExt as _;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream, UdpSocket},
    task::JoinSet,
};

/// Number of ports that the system may choose for UDP until one is also free for TCP.
const MAX_PORT_ATTEMPTS: usize = 100;

/// The answer of an upstream for a name, whatever the requested type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Says {
    /// These records of the requested type: addresses of its family, or else texts or bytes.
    Records {
        /// The content of each record.
        contents: Vec<String>,
        /// The TTL in seconds.
        ttl: u32,
    },
    /// The name does not exist. The value is the TTL in seconds.
    NxDomain(u32),
    /// A response code.
    Code(u16),
    /// No answer.
    Nothing,
}

/// The behaviour of an upstream.
#[derive(Debug, Clone, Default)]
pub struct Manners {
    /// Time before each answer.
    pub delay: Duration,
    /// True if it only sends truncated answers over UDP.
    pub truncates: bool,
    /// True if it does not support EDNS.
    pub old: bool,
    /// True if forged answers arrive first: one with another ID, and one to another question.
    pub forged: bool,
}

/// A query that reached an upstream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Asked {
    /// The requested name.
    pub name: String,
    /// The requested record type.
    pub kind: String,
    /// True if it came over TCP.
    pub tcp: bool,
    /// The EDNS buffer size, if the query had EDNS.
    pub edns: Option<u16>,
    /// True if DNSSEC records were requested.
    pub dnssec_ok: bool,
    /// The ID of the query.
    pub id: u16,
    /// The source port.
    pub port: u16,
}

/// A DNS server over UDP and TCP that gives scripted answers and records all queries.
#[derive(Debug)]
pub struct FakeUpstream {
    address: SocketAddr,
    script: Arc<Mutex<Script>>,
    _tasks: JoinSet<()>,
}

#[derive(Debug, Default)]
struct Script {
    says: BTreeMap<String, Says>,
    behaviour: Manners,
    asked: Vec<Asked>,
}

impl FakeUpstream {
    /// Starts the server. Names without a scripted answer do not exist.
    ///
    /// # Errors
    /// The address cannot be bound.
    pub async fn start(address: SocketAddr) -> io::Result<Self> {
        let (udp, tcp) = bind_both(address).await?;
        let address = udp.local_addr()?;
        let script = Arc::new(Mutex::new(Script::default()));
        let mut tasks = JoinSet::new();
        tasks.spawn(serve_datagrams(Arc::new(udp), Arc::clone(&script)));
        tasks.spawn(serve_streams(tcp, Arc::clone(&script)));
        Ok(Self { address, script, _tasks: tasks })
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    fn script(&self) -> MutexGuard<'_, Script> {
        self.script.lock_anyway()
    }

    /// Sets the answer for `name`.
    pub fn say(&self, name: &str, says: Says) {
        self.script().says.insert(name.to_lowercase(), says);
    }

    /// Sets the behaviour for all queries.
    pub fn behave(&self, behaviour: Manners) {
        self.script().behaviour = behaviour;
    }

    /// Returns all queries so far.
    #[must_use]
    pub fn asked(&self) -> Vec<Asked> {
        self.script().asked.clone()
    }
}

/// Binds the same port for UDP and TCP.
async fn bind_both(address: SocketAddr) -> io::Result<(UdpSocket, TcpListener)> {
    let mut attempts_left = if address.port() == 0 { MAX_PORT_ATTEMPTS } else { 1 };
    loop {
        attempts_left -= 1;
        let udp = UdpSocket::bind(address).await?;
        match TcpListener::bind(udp.local_addr()?).await {
            Ok(tcp) => return Ok((udp, tcp)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && attempts_left > 0 => {}
            Err(error) => return Err(error),
        }
    }
}

async fn serve_datagrams(socket: Arc<UdpSocket>, script: Arc<Mutex<Script>>) {
    let mut buffer = vec![0; 4096];
    let mut answering = JoinSet::new();
    while let Ok((length, from)) = socket.recv_from(&mut buffer).await {
        let Ok(query) = Message::from_vec(&buffer[..length]) else { continue };
        let socket = Arc::clone(&socket);
        let script = Arc::clone(&script);
        answering.spawn(async move {
            let (answers, delay) = answers(&query, &script, from, false);
            tokio::time::sleep(delay).await;
            for answer in answers.iter().filter_map(|answer| answer.to_vec().ok()) {
                let _lost = socket.send_to(&answer, from).await;
            }
        });
    }
}

async fn serve_streams(listener: TcpListener, script: Arc<Mutex<Script>>) {
    let mut serving = JoinSet::new();
    while let Ok((stream, from)) = listener.accept().await {
        serving.spawn(serve_stream(stream, from, Arc::clone(&script)));
    }
}

async fn serve_stream(mut stream: TcpStream, from: SocketAddr, script: Arc<Mutex<Script>>) {
    while let Ok(length) = stream.read_u16().await {
        let mut packet = vec![0; length.into()];
        if stream.read_exact(&mut packet).await.is_err() {
            return;
        }
        let Ok(query) = Message::from_vec(&packet) else { return };
        let (answers, delay) = answers(&query, &script, from, true);
        tokio::time::sleep(delay).await;
        for answer in answers.iter().filter_map(|answer| answer.to_vec().ok()) {
            let length = u16::try_from(answer.len()).unwrap_or(u16::MAX);
            let framed = [&length.to_be_bytes()[..], &answer].concat();
            if stream.write_all(&framed).await.is_err() {
                return;
            }
        }
    }
}

fn answers(
    query: &Message,
    script: &Mutex<Script>,
    from: SocketAddr,
    tcp: bool,
) -> (Vec<Message>, Duration) {
    let mut script = script.lock_anyway();
    let Some(question) = query.queries.first() else { return (Vec::new(), Duration::ZERO) };
    let name = question.name().to_lowercase().to_ascii();
    let name = name.trim_end_matches('.').to_owned();
    script.asked.push(Asked {
        name: name.clone(),
        kind: question.query_type().to_string(),
        tcp,
        edns: query.edns.as_ref().map(Edns::max_payload),
        dnssec_ok: query.edns.as_ref().is_some_and(|edns| edns.flags().dnssec_ok),
        id: query.metadata.id,
        port: from.port(),
    });
    let behaviour = script.behaviour.clone();
    let says = match script.says.get(&name) {
        _ if behaviour.old && query.edns.is_some() => Says::Code(1),
        Some(says) => says.clone(),
        None => Says::NxDomain(60),
    };
    let Some(answer) = answer(query, &says, behaviour.truncates && !tcp) else {
        return (Vec::new(), behaviour.delay);
    };
    if !behaviour.forged || tcp {
        return (vec![answer], behaviour.delay);
    }
    let mut other_id = answer.clone();
    other_id.metadata.id = other_id.metadata.id.wrapping_add(1);
    let mut other_name = answer.clone();
    other_name.queries.iter_mut().for_each(|query| {
        query.set_name(Name::root());
    });
    (vec![other_id, other_name, answer], behaviour.delay)
}

fn answer(query: &Message, says: &Says, truncate: bool) -> Option<Message> {
    let mut answer = Message::error_msg(query.metadata.id, OpCode::Query, ResponseCode::NoError);
    answer.metadata.recursion_desired = query.metadata.recursion_desired;
    answer.metadata.recursion_available = true;
    answer.metadata.truncation = truncate;
    answer.add_queries(query.queries.iter().cloned());
    if query.edns.is_some() {
        answer.set_edns(Edns::new());
    }
    let question = query.queries.first()?;
    match says {
        _ if truncate => {}
        Says::Nothing => return None,
        Says::Code(code) => {
            let [high, low] = code.to_be_bytes();
            answer.metadata.response_code = ResponseCode::from(high << 4 | low >> 4, low & 0x0f);
        }
        Says::NxDomain(ttl) => {
            answer.metadata.response_code = ResponseCode::NXDomain;
            let root = Name::root();
            let soa = rdata::SOA::new(root.clone(), root.clone(), 1, 1, 1, 1, *ttl);
            answer.add_authority(Record::from_rdata(root, *ttl, RData::SOA(soa)));
        }
        Says::Records { contents, ttl } => {
            let kind = question.query_type();
            let data = contents.iter().filter_map(|content| data(content, kind));
            let owner = question.name();
            answer.add_answers(data.map(|data| Record::from_rdata(owner.clone(), *ttl, data)));
        }
    }
    Some(answer)
}

fn data(content: &str, kind: RecordType) -> Option<RData> {
    match (kind, content.parse::<IpAddr>()) {
        (RecordType::A, Ok(address @ IpAddr::V4(_))) => Some(RData::from(address)),
        (RecordType::AAAA, Ok(address @ IpAddr::V6(_))) => Some(RData::from(address)),
        (RecordType::A | RecordType::AAAA, _) => None,
        (RecordType::TXT, _) => rdata::TXT::try_from(content.to_owned()).ok().map(RData::TXT),
        (code, _) => {
            Some(RData::Unknown { code, rdata: rdata::NULL::with(content.as_bytes().to_vec()) })
        }
    }
}
