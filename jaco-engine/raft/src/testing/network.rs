//! Simulates the network between nodes, with faults.
//!
//! In: calls between members at places. Out: the answers, which may be late, lost or refused. This depends on
//! the network conditions, on cut connections, and on which nodes run. The seed determines all random values.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{NodeId, NodeName},
    pb,
    sync::LockExt as _,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

use crate::{
    pki::CaPin,
    raft::{Admits, Peer, PeerReply, PeerRequest, PeerService, PeerTransport, TransportError},
};

/// A place in the network: a host by its name, or a member of a bare raft group by its id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place(String);

impl From<&str> for Place {
    fn from(host: &str) -> Self {
        Self(host.to_owned())
    }
}
impl From<NodeId> for Place {
    fn from(member: NodeId) -> Self {
        Self(member.to_string())
    }
}
impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Network conditions: delay and loss of messages.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NetworkConditions {
    /// Minimum and maximum delay. Messages can overtake each other.
    pub delay: (Duration, Duration),
    /// Lost messages per thousand.
    pub lost_permille: u32,
}

/// Connects members of a cluster within this process. Clones share the same network.
#[derive(Clone)]
pub struct SimulatedNetwork {
    state: Arc<Mutex<NetworkState>>,
}

impl fmt::Debug for SimulatedNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimulatedNetwork")
    }
}

impl Default for SimulatedNetwork {
    fn default() -> Self {
        Self::seeded(0)
    }
}

struct NetworkState {
    rng: StdRng,
    members: BTreeMap<NodeId, AttachedMember>,
    /// The last place of each member. A connection can be cut even if no node runs at a place.
    places: BTreeMap<NodeId, Place>,
    /// Number of nodes that were started at each place so far. Earlier nodes are disconnected forever.
    incarnations: BTreeMap<Place, u64>,
    /// Services that admit new nodes, by their address.
    admission_services: BTreeMap<String, AdmissionService>,
    /// Cut connections, one entry per direction.
    cut_directions: BTreeSet<(Place, Place)>,
    conditions: NetworkConditions,
    /// Network conditions of single directions.
    per_direction: BTreeMap<(Place, Place), NetworkConditions>,
}

#[derive(Clone)]
struct AttachedMember {
    place: Place,
    incarnation: u64,
    service: PeerService,
}

#[derive(Clone)]
struct AdmissionService {
    place: Place,
    incarnation: u64,
    admits: Arc<dyn Admits>,
}

impl SimulatedNetwork {
    /// Creates a network. The seed determines its delays and losses.
    #[must_use]
    pub fn seeded(seed: u64) -> Self {
        let state = NetworkState {
            rng: StdRng::seed_from_u64(seed),
            members: BTreeMap::new(),
            places: BTreeMap::new(),
            incarnations: BTreeMap::new(),
            admission_services: BTreeMap::new(),
            cut_directions: BTreeSet::new(),
            conditions: NetworkConditions::default(),
            per_direction: BTreeMap::new(),
        };
        Self { state: Arc::new(Mutex::new(state)) }
    }

    /// Connects a member of a bare raft group. Replaces an earlier member with the same id.
    pub fn plug(&self, id: NodeId, service: PeerService) {
        let mut state = self.lock();
        let place = Place::from(id);
        let incarnation = state.incarnation(&place);
        state.plug(id, AttachedMember { place, incarnation, service });
    }
    /// Disconnects a member. Calls to its id fail then.
    pub fn unplug(&self, id: NodeId) {
        self.lock().members.remove(&id);
    }
    /// Returns the transport for a member of a bare raft group.
    #[must_use]
    pub fn transport(&self, from: NodeId) -> Arc<dyn PeerTransport> {
        let place = Place::from(from);
        let incarnation = self.lock().incarnation(&place);
        let me = Mutex::new(Some(Caller { id: from, name: None }));
        Arc::new(SimulatedTransport { place, incarnation, me, network: self.clone() })
    }

    /// Returns the transport for a node that starts at `place`. An earlier node at this place can no longer
    /// call other nodes or answer them. The new node answers once it is a member.
    #[must_use]
    pub fn port(&self, place: impl Into<Place>) -> Arc<dyn PeerTransport> {
        let place = place.into();
        let incarnation = self.lock().start_incarnation(&place);
        let me = Mutex::default();
        Arc::new(SimulatedTransport { place, incarnation, me, network: self.clone() })
    }
    /// Disconnects the node at `place` forever.
    pub fn sever(&self, place: impl Into<Place>) {
        self.lock().start_incarnation(&place.into());
    }

    /// Loses all messages from one place to another. The other direction still works.
    pub fn cut_one_way(&self, from: impl Into<Place>, to: impl Into<Place>) {
        self.lock().cut_directions.insert((from.into(), to.into()));
    }
    /// Restores the direction from one place to another.
    pub fn mend_one_way(&self, from: impl Into<Place>, to: impl Into<Place>) {
        self.lock().cut_directions.remove(&(from.into(), to.into()));
    }
    /// Loses all messages between two places.
    pub fn cut(&self, a: impl Into<Place>, b: impl Into<Place>) {
        let a = a.into();
        let b = b.into();
        self.lock().cut_directions.extend([(a.clone(), b.clone()), (b, a)]);
    }
    /// Loses all messages between one place and all other places with nodes.
    pub fn isolate(&self, place: impl Into<Place>) {
        let place = place.into();
        let mut state = self.lock();
        let others: Vec<Place> =
            state.incarnations.keys().filter(|o| **o != place).cloned().collect();
        for other in others {
            state.cut_directions.extend([(place.clone(), other.clone()), (other, place.clone())]);
        }
    }
    /// Restores all connections of one place.
    pub fn reconnect(&self, place: impl Into<Place>) {
        let place = place.into();
        self.lock().cut_directions.retain(|(from, to)| *from != place && *to != place);
    }
    /// Restores all connections and the default conditions.
    pub fn heal(&self) {
        let mut state = self.lock();
        state.cut_directions.clear();
        state.per_direction.clear();
        state.conditions = NetworkConditions::default();
    }
    /// Delays all messages from one place to another.
    pub fn delay(&self, from: impl Into<Place>, to: impl Into<Place>, span: Duration) {
        let conditions = NetworkConditions { delay: (span, span), lost_permille: 0 };
        self.lock().per_direction.insert((from.into(), to.into()), conditions);
    }
    /// Sets the conditions for all directions without conditions of their own.
    pub fn set_conditions(&self, conditions: NetworkConditions) {
        self.lock().conditions = conditions;
    }
    /// Sets the conditions for one direction.
    pub fn set_conditions_between(
        &self,
        from: impl Into<Place>,
        to: impl Into<Place>,
        conditions: NetworkConditions,
    ) {
        self.lock().per_direction.insert((from.into(), to.into()), conditions);
    }
    /// Removes the separate conditions of all directions from and to one place.
    pub fn clear_conditions_of(&self, place: impl Into<Place>) {
        let place = place.into();
        self.lock().per_direction.retain(|(from, to), _| *from != place && *to != place);
    }
    fn lock(&self) -> MutexGuard<'_, NetworkState> {
        self.state.lock_anyway()
    }

    /// Delivers one message: returns on its arrival, and never if it is lost.
    async fn deliver(&self, from: &Place, to: &Place) {
        let (delay, lost) = self.lock().send(from, to);
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        // Messages are also lost if the connection is cut while they are on their way.
        if lost || self.lock().is_cut(from, to) {
            std::future::pending::<()>().await;
        }
    }
}

impl NetworkState {
    fn incarnation(&mut self, place: &Place) -> u64 {
        *self.incarnations.entry(place.clone()).or_insert(0)
    }
    fn is_alive(&self, place: &Place, incarnation: u64) -> bool {
        self.incarnations.get(place) == Some(&incarnation)
    }
    fn start_incarnation(&mut self, place: &Place) -> u64 {
        self.members.retain(|_, member| member.place != *place);
        self.admission_services.retain(|_, admission| admission.place != *place);
        let incarnation = self.incarnations.entry(place.clone()).or_insert(0);
        *incarnation += 1;
        *incarnation
    }
    fn plug(&mut self, id: NodeId, member: AttachedMember) {
        self.places.insert(id, member.place.clone());
        self.members.insert(id, member);
    }
    fn is_cut(&self, from: &Place, to: &Place) -> bool {
        self.cut_directions.contains(&(from.clone(), to.clone()))
    }
    /// Returns the delay of a message, and whether it is lost.
    fn send(&mut self, from: &Place, to: &Place) -> (Duration, bool) {
        let direction = (from.clone(), to.clone());
        let conditions = self.per_direction.get(&direction).unwrap_or(&self.conditions);
        let NetworkConditions { delay: (least, most), lost_permille } = *conditions;
        let delay = if most > least { self.rng.random_range(least..=most) } else { least };
        let lost = lost_permille > 0 && self.rng.random_range(0..1_000) < lost_permille;
        (delay, lost || self.is_cut(from, to))
    }
}

/// No node answers at this place.
#[derive(Debug, thiserror::Error)]
#[error("no node answers at this place of the simulated network")]
struct NoPeer;

/// The member that uses a transport. Members of bare raft groups have no certificate and therefore no name.
#[derive(Debug, Clone)]
struct Caller {
    id: NodeId,
    name: Option<NodeName>,
}

struct SimulatedTransport {
    place: Place,
    incarnation: u64,
    /// `None` until the node is a member. The last membership counts.
    me: Mutex<Option<Caller>>,
    network: SimulatedNetwork,
}

impl SimulatedTransport {
    async fn send_request(
        &self,
        to: NodeId,
        request: PeerRequest,
    ) -> Result<PeerReply, TransportError> {
        let unreachable = || TransportError::Unreachable { peer: to, source: Box::new(NoPeer) };
        let me = self.me().ok_or_else(unreachable)?;
        let there = self.network.lock().places.get(&to).cloned().ok_or_else(unreachable)?;
        self.network.deliver(&self.place, &there).await;
        let member = self.network.lock().members.get(&to).cloned().ok_or_else(unreachable)?;
        let admitted = match &me.name {
            Some(name) => member.service.admit(me.id, name, &request),
            None => Ok(()),
        };
        let reply = match admitted {
            Ok(()) => member.service.handle(me.id, request).await,
            Err(refusal) => Err(refusal),
        };
        // A node that was stopped in the meantime has not answered.
        if !self.network.lock().is_alive(&member.place, member.incarnation) {
            return Err(unreachable());
        }
        self.network.deliver(&member.place, &self.place).await;
        reply.map_err(|source| TransportError::Refused { peer: to, source })
    }

    /// Returns the member that uses this transport. `None` after another node was started at the place.
    fn me(&self) -> Option<Caller> {
        let me = || self.me.lock_anyway().clone();
        self.is_alive().then(me).flatten()
    }

    fn is_alive(&self) -> bool {
        self.network.lock().is_alive(&self.place, self.incarnation)
    }

    async fn request_admission(
        &self,
        address: &str,
        request: pb::EnrolRequest,
    ) -> Result<pb::EnrolReply, ApiError> {
        let unreachable = || ApiError::new(ErrorCode::PeerUnreachable, NoPeer.to_string());
        let service = self.network.lock().admission_services.get(address).cloned();
        let service = service.ok_or_else(unreachable)?;
        self.network.deliver(&self.place, &service.place).await;
        let reply = service.admits.admit(request).await;
        let is_alive = self.network.lock().is_alive(&service.place, service.incarnation);
        if !is_alive || !self.is_alive() {
            return Err(unreachable());
        }
        self.network.deliver(&service.place, &self.place).await;
        reply
    }
}

/// Maximum time for the admission of a node.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(20);

#[async_trait]
impl PeerTransport for SimulatedTransport {
    async fn call(
        &self,
        to: &Peer,
        request: PeerRequest,
        timeout: Duration,
    ) -> Result<PeerReply, TransportError> {
        let timed_out = |_| TransportError::TimedOut { peer: to.id, after: timeout };
        tokio::time::timeout(timeout, self.send_request(to.id, request)).await.map_err(timed_out)?
    }

    async fn enrol(
        &self,
        address: &str,
        _pin: &CaPin,
        request: pb::EnrolRequest,
    ) -> Result<pb::EnrolReply, ApiError> {
        let late =
            |_| ApiError::new(ErrorCode::PeerUnreachable, format!("{address} does not answer"));
        let admission = self.request_admission(address, request);
        tokio::time::timeout(ADMISSION_TIMEOUT, admission).await.map_err(late)?
    }

    fn needs_ports(&self) -> bool {
        false
    }

    fn attached(&self, me: &Peer, calls: PeerService, admits: Arc<dyn Admits>) {
        let caller = Caller { id: me.id, name: Some(me.member.name.clone()) };
        *self.me.lock_anyway() = Some(caller);
        let mut state = self.network.lock();
        if !state.is_alive(&self.place, self.incarnation) {
            return;
        }
        let place = self.place.clone();
        let incarnation = self.incarnation;
        state.plug(me.id, AttachedMember { place: place.clone(), incarnation, service: calls });
        let service = AdmissionService { place, incarnation, admits };
        state.admission_services.insert(me.member.api_addr.to_string(), service);
    }

    fn detached(&self) {
        let mut state = self.network.lock();
        if state.is_alive(&self.place, self.incarnation) {
            state.members.retain(|_, member| member.place != self.place);
            state.admission_services.retain(|_, admission| admission.place != self.place);
        }
    }
}
