//! The rewriter of `:authority`, over HTTP/2 that arrives in pieces of any size. It changes nothing
//! but the payloads of HEADERS and CONTINUATION frames.

#![no_main]

// By its path: the rest of its crate takes minutes to build.
#[path = "../../../../shell/src"]
mod shell {
    pub mod authority;
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const WITH_FIELDS: [u8; 2] = [1, 9];

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [piece_bytes, frames @ ..] = input else {
        return;
    };
    let mut passed = [PREFACE, frames].concat();
    let mut filter = shell::authority::AuthorityFilter::new();
    passed
        .chunks_mut(1 + usize::from(*piece_bytes))
        .for_each(|piece| filter.pass(piece));
    let (mut before, mut after) = (frames, passed.strip_prefix(PREFACE).expect("the preface"));
    while let Some(head) = before.first_chunk::<FRAME_HEAD_BYTES>() {
        let payload = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let end = before.len().min(FRAME_HEAD_BYTES + payload);
        let same = if WITH_FIELDS.contains(&head[3]) {
            FRAME_HEAD_BYTES
        } else {
            end
        };
        assert_eq!(before[..same], after[..same]);
        (before, after) = (&before[end..], &after[end..]);
    }
    assert_eq!(before, after);
});
