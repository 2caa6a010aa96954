//! Follows the frames of a WebSocket (RFC 6455), so that the proxy can close it properly.
//!
//! In: the bytes of one direction. Out: whether the proxy may send a Close frame now. Messages are never read.

/// The largest head of a frame: two bytes, eight for the length and four for the mask.
const MAX_HEAD_BYTES: usize = 14;
const CLOSE_OPCODE: u8 = 8;
/// The status of a Close frame from a server that stops.
const GOING_AWAY: u16 = 1001;

/// The position in the frames of one direction.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FrameTracker {
    /// The bytes of an incomplete head.
    head: [u8; MAX_HEAD_BYTES],
    head_bytes: usize,
    /// The number of bytes until the end of the current frame.
    payload_bytes: u64,
    has_close_frame: bool,
}

impl FrameTracker {
    /// Updates the position with the next bytes.
    pub(crate) fn advance(&mut self, mut bytes: &[u8]) {
        while let Some((next, rest)) = bytes.split_first() {
            if self.payload_bytes > 0 {
                let payload = usize::try_from(self.payload_bytes).unwrap_or(usize::MAX);
                let passed = payload.min(bytes.len());
                self.payload_bytes -= passed as u64;
                bytes = &bytes[passed..];
                continue;
            }
            self.head[self.head_bytes] = *next;
            self.head_bytes += 1;
            bytes = rest;
            if let Some(length) = payload_length(&self.head[..self.head_bytes]) {
                self.has_close_frame |= self.head[0] & 0x0f == CLOSE_OPCODE;
                self.head_bytes = 0;
                self.payload_bytes = length;
            }
        }
    }

    /// Returns true between two frames, unless the last one was a Close frame.
    pub(crate) fn accepts_close_frame(&self) -> bool {
        self.head_bytes == 0 && self.payload_bytes == 0 && !self.has_close_frame
    }
}

/// Returns the length of a frame's payload, or `None` while its head is incomplete.
fn payload_length(head: &[u8]) -> Option<u64> {
    let second = *head.get(1)?;
    let length_bytes = match second & 0x7f {
        126 => 2,
        127 => 8,
        _ => 0,
    };
    let mask_bytes = if second & 0x80 == 0 { 0 } else { 4 };
    let length = head.get(2..2 + length_bytes)?;
    if head.len() < 2 + length_bytes + mask_bytes {
        return None;
    }
    Some(match length {
        [] => u64::from(second & 0x7f),
        _ => length.iter().fold(0, |sum, byte| (sum << 8) | u64::from(*byte)),
    })
}

/// Returns the Close frame of a server that stops.
pub(super) fn close_frame() -> [u8; 4] {
    let [high, low] = GOING_AWAY.to_be_bytes();
    [0x80 | CLOSE_OPCODE, 2, high, low]
}

/// Returns the same frame from a client, which must mask its frames.
pub(super) fn masked_close_frame([a, b, c, d]: [u8; 4]) -> [u8; 8] {
    let [first, _, high, low] = close_frame();
    [first, 0x80 | 2, a, b, c, d, high ^ a, low ^ b]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a frame with a payload of this length.
    fn frame(opcode: u8, mask: bool, length: usize) -> Vec<u8> {
        let mask_bit = if mask { 0x80 } else { 0 };
        let mut frame = vec![0x80 | opcode];
        match length {
            0..126 => frame.push(mask_bit | length as u8),
            126..65_536 => {
                frame.push(mask_bit | 126);
                frame.extend((length as u16).to_be_bytes());
            }
            _ => {
                frame.push(mask_bit | 127);
                frame.extend((length as u64).to_be_bytes());
            }
        }
        let mask_bytes = if mask { 4 } else { 0 };
        frame.resize(frame.len() + mask_bytes + length, 0xff);
        frame
    }

    #[test]
    fn a_close_frame_fits_between_frames_however_they_arrive() {
        for length in [0, 1, 125, 126, 65_535, 65_536, 100_000] {
            for mask in [false, true] {
                let frame = frame(2, mask, length);
                for piece_bytes in [1, 7, 4096, usize::MAX] {
                    let mut tracker = FrameTracker::default();
                    assert!(tracker.accepts_close_frame());
                    let last = frame.len() - 1;
                    frame[..last].chunks(piece_bytes).for_each(|piece| tracker.advance(piece));
                    assert!(!tracker.accepts_close_frame(), "{length}, {mask}, {piece_bytes}");
                    tracker.advance(&frame[last..]);
                    assert!(tracker.accepts_close_frame(), "{length}, {mask}, {piece_bytes}");
                }
            }
        }
    }

    #[test]
    fn a_websocket_is_closed_once() {
        for close in [&close_frame()[..], &masked_close_frame([1, 2, 3, 4])] {
            let mut tracker = FrameTracker::default();
            tracker.advance(&frame(1, true, 5));
            tracker.advance(close);
            assert!(!tracker.accepts_close_frame());
            assert_eq!((tracker.head_bytes, tracker.payload_bytes), (0, 0), "the frame is whole");
        }
        let masked = masked_close_frame([1, 2, 3, 4]);
        assert_eq!([masked[6] ^ 1, masked[7] ^ 2], GOING_AWAY.to_be_bytes());
    }
}
