//! The TUN interface: moves packets from this host into the tunnel and back.
//!
//! Input is the name of an interface; output is its two ends. The protocol handles single packets, but the kernel
//! handles many at once: it passes and accepts a burst of TCP packets as one large segment. Addresses are not checked
//! here: the protocol decides which peer may use which address.

use std::{io, sync::Arc};

use bytes::BytesMut;
use gotatun::{
    packet::{Ip, Packet, PacketBufPool},
    tun::{IpRecv, IpSend, MtuWatcher},
};
use tokio::sync::{mpsc, watch};
use tun_rs::{AsyncDevice, DeviceBuilder, GROTable, IDEAL_BATCH_SIZE, VIRTIO_NET_HDR_LEN};

use super::failure_signal::TunnelFailure;
use crate::NetError;

/// The largest IP packet.
const MAX_PACKET_BYTES: usize = 65535;
/// The MTU may grow while a read waits, so the buffers have room to spare.
const MIN_BUFFER_BYTES: usize = 4096;
/// Maximum number of packets that wait for the interface.
const MAX_QUEUED_PACKETS: usize = 1024;

/// Opens the interface. Creates it if it does not exist, down and without addresses. It stays when both ends are dropped:
/// then the kernel drops its packets.
pub(super) fn open(
    name: &str,
    mtu: watch::Receiver<u16>,
    failure: TunnelFailure,
) -> Result<(TunWriter, TunReader), NetError> {
    let refused =
        |error: io::Error| NetError::Refused { what: "TUN interface", source: Box::new(error) };
    let builder = DeviceBuilder::new().name(name).offload(true).inherit_enable_state();
    let device = builder.build_async().map_err(refused)?;
    device.persist().map_err(refused)?;
    let device = Arc::new(device);
    let (packets, queue) = mpsc::channel(MAX_QUEUED_PACKETS);
    tokio::spawn(write(Arc::clone(&device), queue, failure.clone()));
    let reader = TunReader {
        device,
        segment: vec![0; VIRTIO_NET_HDR_LEN + MAX_PACKET_BYTES].into(),
        packets: Vec::new(),
        sizes: [0; IDEAL_BATCH_SIZE],
        mtu,
        failure,
    };
    Ok((TunWriter(packets), reader))
}

/// Returns true if the interface is gone, and false if only a packet was lost.
fn is_gone(error: &io::Error) -> bool {
    // `EBADF`, `ENODEV` and `EBADFD`, which a TUN device returns after its interface was deleted.
    matches!(error.raw_os_error(), Some(9 | 19 | 77))
}

/// Writes packets to the host.
pub(super) struct TunWriter(mpsc::Sender<Packet>);

impl IpSend for TunWriter {
    async fn send(&mut self, packet: Packet<Ip>) -> io::Result<()> {
        self.0.send(packet.into_bytes()).await.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Writes all waiting packets at once, so that the kernel gets few large segments.
async fn write(
    device: Arc<AsyncDevice>,
    mut queue: mpsc::Receiver<Packet>,
    failure: TunnelFailure,
) {
    let mut waiting: Vec<Packet> = Vec::with_capacity(IDEAL_BATCH_SIZE);
    let mut buffers: Vec<BytesMut> = Vec::new();
    let mut table = GROTable::default();
    while queue.recv_many(&mut waiting, IDEAL_BATCH_SIZE).await > 0 {
        buffers.resize_with(waiting.len().max(buffers.len()), BytesMut::new);
        for (packet, buffer) in waiting.iter().zip(&mut buffers) {
            buffer.clear();
            buffer.resize(VIRTIO_NET_HDR_LEN, 0);
            buffer.extend_from_slice(packet);
        }
        let written =
            device.send_multiple(&mut table, &mut buffers[..waiting.len()], VIRTIO_NET_HDR_LEN);
        waiting.clear();
        match written.await {
            Err(error) if is_gone(&error) => {
                failure.report();
                return;
            }
            // A packet that the interface refuses, for example because it is down, counts as lost.
            Err(error) => tracing::trace!(%error, "packets to the mesh interface were lost"),
            Ok(_) => {}
        }
    }
}

/// Reads packets from the host.
pub(super) struct TunReader {
    device: Arc<AsyncDevice>,
    segment: Box<[u8]>,
    /// The buffers into which a segment is split.
    packets: Vec<Vec<u8>>,
    sizes: [usize; IDEAL_BATCH_SIZE],
    mtu: watch::Receiver<u16>,
    failure: TunnelFailure,
}

impl TunReader {
    /// Provides as many buffers as one segment can have packets. Each fits a whole packet.
    fn fit_buffers(&mut self) {
        let packet_bytes = usize::from(*self.mtu.borrow()).max(MIN_BUFFER_BYTES);
        if self.packets.first().is_none_or(|buffer| buffer.len() < packet_bytes) {
            self.packets = vec![vec![0; packet_bytes]; IDEAL_BATCH_SIZE];
        }
    }
}

impl IpRecv for TunReader {
    async fn recv<'a>(
        &'a mut self,
        _: &mut PacketBufPool,
    ) -> io::Result<impl Iterator<Item = Packet<Ip>> + Send + 'a> {
        let count = loop {
            self.fit_buffers();
            let Self { device, segment, packets, sizes, .. } = &mut *self;
            match device.recv_multiple(segment, packets, sizes, 0).await {
                Ok(count) => break count,
                Err(error) if is_gone(&error) => {
                    self.failure.report();
                    return Err(error);
                }
                // The protocol would stop at any error, but this one only lost a packet.
                Err(error) => tracing::trace!(%error, "a packet from the mesh interface was lost"),
            }
        };

        // The pool is not used, because it never frees the buffers of a burst.
        let filled = self.packets.iter().zip(&self.sizes).take(count);
        Ok(filled
            .filter_map(|(buffer, size)| Packet::copy_from(&buffer[..*size]).try_into_ip().ok()))
    }

    fn mtu(&self) -> MtuWatcher {
        self.mtu.clone().into()
    }
}
