//! Containers that ask another container and their DNS server all the time, and count the answers.

use std::{
    collections::HashMap,
    fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use jaco_harness::{Container, HarnessError, NetworkProbe};

use crate::Outcome;

/// The time between two questions of a container.
const QUESTION_INTERVAL: Duration = Duration::from_millis(50);
/// The longest time for an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// The port on which `rig-peer` answers lines.
const LINES_PORT: u16 = 6379;

/// The questions of one container.
#[derive(Debug, Default)]
pub struct Questions {
    /// The number of answers.
    pub answered: usize,
    /// The number of questions without an answer.
    pub unanswered: usize,
    /// The longest time until an answer.
    pub slowest: Duration,
}

impl Questions {
    fn add_answer(&mut self, asked: Instant) {
        self.answered += 1;
        self.slowest = self.slowest.max(asked.elapsed());
    }
}

type Asking = JoinHandle<Result<Questions, HarnessError>>;

/// Asks on behalf of containers, each on its own thread. Dropping it stops them.
#[derive(Debug, Default)]
pub struct AskingContainers {
    over: Arc<AtomicBool>,
    threads: Vec<(String, Asking)>,
}

impl AskingContainers {
    /// Keeps a TCP connection from a container to a peer at `to`, and sends a line every 50 ms. `name` is for the result.
    pub fn exchange_lines(&mut self, name: impl Into<String>, from: &Container, to: IpAddr) {
        let to = SocketAddr::new(to, LINES_PORT);
        self.add(name.into(), from, move |over| exchange_lines(to, over));
    }

    /// Queries the DNS server of a container every 50 ms for the service `app`. `name` is for the result.
    ///
    /// # Errors
    /// The container has no gateway, where its DNS server is.
    pub fn query_names(&mut self, name: impl Into<String>, container: &Container) -> Outcome {
        let server = gateway(container)?;
        self.add(name.into(), container, move |over| query_names(server, over));
        Ok(())
    }

    /// Runs `ask` in the network of a container until the end.
    fn add(
        &mut self,
        name: String,
        container: &Container,
        ask: impl FnOnce(&AtomicBool) -> io::Result<Questions> + Send + 'static,
    ) {
        let probe = NetworkProbe::of(container);
        let over = Arc::clone(&self.over);
        self.threads.push((name, thread::spawn(move || probe.enter(move || ask(&over)))));
    }

    /// Stops asking, and returns the questions under their names.
    ///
    /// # Errors
    /// A connection was refused or has ended.
    pub fn finish(mut self) -> Outcome<Vec<(String, Questions)>> {
        self.over.store(true, Relaxed);
        let ended = self.threads.drain(..).map(|(name, thread)| -> Outcome<_> {
            let questions = thread.join().map_err(|_| format!("{name}: a thread panicked"))?;
            let questions = questions.map_err(|error| format!("{name}: {}", explain(&error)))?;
            Ok((name, questions))
        });
        ended.collect()
    }
}

impl Drop for AskingContainers {
    fn drop(&mut self) {
        self.over.store(true, Relaxed);
    }
}

/// Returns an error with its cause.
fn explain(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}

/// Sends a line every 50 ms over one connection, and waits for its answer.
fn exchange_lines(to: SocketAddr, over: &AtomicBool) -> io::Result<Questions> {
    let stream = TcpStream::connect_timeout(&to, ANSWER_TIMEOUT)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    let mut stream = BufReader::new(stream);
    let mut questions = Questions::default();
    while !over.load(Relaxed) {
        let asked = Instant::now();
        stream.get_mut().write_all(b"PING\r\n")?;
        let mut answer = String::new();
        stream.read_line(&mut answer)?;
        if answer != "+PONG\r\n" {
            return Err(io::Error::other(format!("{answer:?} instead of an answer")));
        }
        questions.add_answer(asked);
        thread::park_timeout(QUESTION_INTERVAL.saturating_sub(asked.elapsed()));
    }
    Ok(questions)
}

/// Sends a DNS query for `app` every 50 ms, whether the earlier ones are answered or not.
fn query_names(server: Ipv4Addr, over: &AtomicBool) -> io::Result<Questions> {
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.connect((server, 53))?;
    socket.set_read_timeout(Some(QUESTION_INTERVAL / 5))?;
    let mut open = HashMap::new();
    let mut questions = Questions::default();
    let began = Instant::now();
    let mut sent = 0_u16;
    while !over.load(Relaxed) {
        socket.send(&query(sent))?;
        open.insert(sent, Instant::now());
        sent += 1;
        let next = began + QUESTION_INTERVAL * u32::from(sent);
        receive_answers(&socket, &mut open, &mut questions, next)?;
        thread::park_timeout(next.saturating_duration_since(Instant::now()));
    }
    receive_answers(&socket, &mut open, &mut questions, Instant::now() + ANSWER_TIMEOUT)?;
    questions.unanswered = usize::from(sent) - questions.answered;
    Ok(questions)
}

/// Receives answers until the deadline, or until no query is open.
fn receive_answers(
    socket: &UdpSocket,
    open: &mut HashMap<u16, Instant>,
    questions: &mut Questions,
    deadline: Instant,
) -> io::Result<()> {
    let mut reply = [0; 512];
    while !open.is_empty() && Instant::now() < deadline {
        match socket.recv(&mut reply) {
            Ok(length) => {
                let (id, has_address) = read_reply(&reply[..length])?;
                if let Some(asked) = open.remove(&id).filter(|_| has_address) {
                    questions.add_answer(asked);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns a query for the addresses of `app`.
fn query(id: u16) -> Vec<u8> {
    let [high, low] = id.to_be_bytes();
    let header = [high, low, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    [&header[..], b"\x03app\x00", &[0, 1, 0, 1]].concat()
}

/// Returns the ID of a reply, and whether it contains an answer without an error.
fn read_reply(reply: &[u8]) -> io::Result<(u16, bool)> {
    match reply {
        [high, low, _, flags, _, _, many, few, ..] => {
            let id = u16::from_be_bytes([*high, *low]);
            Ok((id, flags & 0x0f == 0 && [*many, *few] != [0, 0]))
        }
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

/// Returns the gateway of a container, where its DNS server is.
fn gateway(container: &Container) -> Outcome<Ipv4Addr> {
    let routes = fs::read_to_string(format!("/proc/{}/net/route", container.pid))?;
    let mut lines = routes.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let default = lines.find(|columns| columns.get(1) == Some(&"00000000"));
    let gateway = default.and_then(|columns| u32::from_str_radix(columns.get(2)?, 16).ok());
    let gateway = gateway.map(|address| Ipv4Addr::from(address.to_ne_bytes()));
    Ok(gateway.ok_or_else(|| format!("no default route:\n{routes}"))?)
}
