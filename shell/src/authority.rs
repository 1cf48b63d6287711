//! Makes the `:authority` of requests acceptable where it lists several addresses, as gRPC clients
//! send it that were given `ipv4:a:1,b:2`. Such a value is no valid authority, and the HTTP/2
//! library refuses the request; no service here looks at it. So, behind the first comma, characters
//! that may not appear there are replaced in place by others of the same length. Lengths must stay:
//! the compression tables of both ends count them. Everything else passes unchanged and is not
//! checked.

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const CONTINUATION: u8 = 9;
const ACK: u8 = 0x1;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
/// `:authority` in the static table (RFC 7541, appendix A).
const AUTHORITY_INDEX: usize = 1;
const AUTHORITY: &[u8] = b":authority";
/// The same in Huffman's code.
const AUTHORITY_HUFFMAN: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
/// Longer integers than this are not read: whoever sends them is refused anyway.
const INTEGER_SHIFT_MAX: u32 = 21;

/// What is read of a connection, frame by frame, however its bytes are cut.
#[derive(Debug)]
pub(crate) struct AuthorityFilter {
    part: Part,
    fields: Fields,
    /// Whether the peer has acknowledged the server's settings.
    pub has_answered: bool,
}

/// Where in the connection the next byte stands.
#[derive(Debug)]
enum Part {
    Preface {
        seen: usize,
    },
    FrameHead {
        head: [u8; FRAME_HEAD_BYTES],
        seen: usize,
    },
    /// The length of the padding of a frame of headers.
    PadLength {
        left: usize,
        has_priority: bool,
    },
    Priority {
        bytes: usize,
        left: usize,
        padding: usize,
    },
    Fields {
        left: usize,
        padding: usize,
    },
    Skipped {
        left: usize,
    },
    /// Not HTTP/2, or malformed: the server says so.
    Passed,
}

impl AuthorityFilter {
    /// For a connection that begins.
    pub fn new() -> AuthorityFilter {
        AuthorityFilter {
            part: Part::Preface { seen: 0 },
            fields: Fields::default(),
            has_answered: false,
        }
    }

    /// Takes the next bytes that came in.
    pub fn pass(&mut self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            let taken = self.step(bytes);
            bytes = &mut bytes[taken..];
        }
    }

    /// Reads at most to the end of the current part; returns how many bytes that took.
    fn step(&mut self, bytes: &mut [u8]) -> usize {
        match &mut self.part {
            Part::Passed => bytes.len(),
            Part::Preface { seen } => {
                let taken = bytes.len().min(PREFACE.len() - *seen);
                if bytes[..taken] != PREFACE[*seen..*seen + taken] {
                    self.part = Part::Passed;
                    return taken;
                }
                *seen += taken;
                if *seen == PREFACE.len() {
                    self.next_frame();
                }
                taken
            }
            Part::FrameHead { head, seen } => {
                let taken = bytes.len().min(FRAME_HEAD_BYTES - *seen);
                head[*seen..*seen + taken].copy_from_slice(&bytes[..taken]);
                *seen += taken;
                if *seen == FRAME_HEAD_BYTES {
                    let head = *head;
                    self.has_answered |= head[3] == SETTINGS && head[4] & ACK != 0;
                    self.begin(head);
                }
                taken
            }
            Part::PadLength { left, has_priority } => {
                let (left, has_priority) = (*left, *has_priority);
                self.begin_headers(left.saturating_sub(1), usize::from(bytes[0]), has_priority);
                1
            }
            Part::Priority {
                bytes: priority,
                left,
                padding,
            } => {
                let taken = bytes.len().min(*priority);
                *priority -= taken;
                if *priority == 0 {
                    let (left, padding) = (*left, *padding);
                    self.part = Part::Fields { left, padding };
                }
                taken
            }
            Part::Fields { left, padding } => {
                let taken = bytes.len().min(*left);
                let fields = &mut self.fields;
                bytes[..taken].iter_mut().for_each(|byte| fields.read(byte));
                *left -= taken;
                if *left == 0 {
                    let left = *padding;
                    self.part = Part::Skipped { left };
                }
                taken
            }
            Part::Skipped { left } => {
                let taken = bytes.len().min(*left);
                *left -= taken;
                if *left == 0 {
                    self.next_frame();
                }
                taken
            }
        }
    }

    fn next_frame(&mut self) {
        self.part = Part::FrameHead {
            head: [0; FRAME_HEAD_BYTES],
            seen: 0,
        };
    }

    fn begin(&mut self, head: [u8; FRAME_HEAD_BYTES]) {
        let left = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        let (kind, flags) = (head[3], head[4]);
        let has_priority = flags & PRIORITY != 0;
        match kind {
            HEADERS => {
                self.fields = Fields::default();
                match flags & PADDED != 0 && left > 0 {
                    true => self.part = Part::PadLength { left, has_priority },
                    false => self.begin_headers(left, 0, has_priority),
                }
            }
            CONTINUATION => self.part = Part::Fields { left, padding: 0 },
            _ => self.part = Part::Skipped { left },
        }
    }

    fn begin_headers(&mut self, left: usize, padding: usize, has_priority: bool) {
        let priority = if has_priority { PRIORITY_BYTES } else { 0 };
        self.part = match left.checked_sub(padding + priority) {
            None => Part::Passed,
            Some(left) if has_priority => Part::Priority {
                bytes: priority,
                left,
                padding,
            },
            Some(left) => Part::Fields { left, padding },
        };
    }
}

/// A reader of compressed header fields (RFC 7541) that knows no more than where each string begins
/// and ends, and which one is the authority.
#[derive(Debug, Default)]
struct Fields {
    field: Field,
    name: Name,
}

/// The start of a name that is sent as text, long enough to recognise `:authority`.
#[derive(Debug, Default)]
struct Name {
    bytes: [u8; AUTHORITY.len()],
    count: usize,
}

impl Name {
    fn add(&mut self, byte: u8) {
        if let Some(place) = self.bytes.get_mut(self.count) {
            *place = byte;
        }
        self.count += 1;
    }

    fn is_authority(&self) -> bool {
        let bytes = self.bytes.get(..self.count);
        bytes == Some(AUTHORITY) || bytes == Some(AUTHORITY_HUFFMAN)
    }
}

#[derive(Debug, Default)]
enum Field {
    /// Between two fields.
    #[default]
    Next,
    Integer {
        value: usize,
        shift: u32,
        of: IntegerOf,
    },
    Length(Text),
    Text {
        text: Text,
        left: usize,
        listed: Listed,
    },
    /// Malformed.
    Broken,
}

/// What an integer stands for.
#[derive(Debug, Clone, Copy)]
enum IntegerOf {
    /// The whole field, or a table's size.
    Field,
    /// The name of a field whose value follows.
    Name,
    Length {
        text: Text,
        huffman: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Text {
    Name,
    Value,
    Authority,
}

impl Fields {
    fn read(&mut self, byte: &mut u8) {
        match &mut self.field {
            Field::Broken => {}
            Field::Next => match *byte {
                0x80.. => self.integer(*byte, 7, IntegerOf::Field),
                0x40.. => self.integer(*byte, 6, IntegerOf::Name),
                0x20.. => self.integer(*byte, 5, IntegerOf::Field),
                _ => self.integer(*byte, 4, IntegerOf::Name),
            },
            Field::Integer { value, shift, of } => {
                *value += usize::from(*byte & 0x7f) << *shift;
                *shift += 7;
                let (value, of, is_last) = (*value, *of, *byte & 0x80 == 0);
                if is_last {
                    self.known(value, of);
                } else if *shift > INTEGER_SHIFT_MAX {
                    self.field = Field::Broken;
                }
            }
            Field::Length(text) => {
                let (text, huffman) = (*text, *byte & 0x80 != 0);
                self.integer(*byte, 7, IntegerOf::Length { text, huffman });
            }
            Field::Text { text, left, listed } => {
                match text {
                    Text::Name => self.name.add(*byte),
                    Text::Value => {}
                    Text::Authority => listed.mend(byte),
                }
                *left -= 1;
                if *left == 0 {
                    let text = *text;
                    self.text_ended(text);
                }
            }
        }
    }

    /// An integer begins in the last `bits` of a byte.
    fn integer(&mut self, byte: u8, bits: u32, of: IntegerOf) {
        let most = (1_usize << bits) - 1;
        let value = usize::from(byte) & most;
        match value < most {
            true => self.known(value, of),
            false => {
                self.field = Field::Integer {
                    value,
                    shift: 0,
                    of,
                }
            }
        }
    }

    fn known(&mut self, value: usize, of: IntegerOf) {
        match of {
            IntegerOf::Field => self.field = Field::Next,
            IntegerOf::Name => {
                self.name = Name::default();
                self.field = Field::Length(match value {
                    0 => Text::Name,
                    AUTHORITY_INDEX => Text::Authority,
                    _ => Text::Value,
                });
            }
            IntegerOf::Length { text, .. } if value == 0 => self.text_ended(text),
            IntegerOf::Length { text, huffman } => {
                self.field = Field::Text {
                    text,
                    left: value,
                    listed: Listed::new(huffman),
                };
            }
        }
    }

    fn text_ended(&mut self, text: Text) {
        self.field = match text {
            Text::Name if self.name.is_authority() => Field::Length(Text::Authority),
            Text::Name => Field::Length(Text::Value),
            Text::Value | Text::Authority => Field::Next,
        };
    }
}

/// An authority, and whether a comma was in it.
#[derive(Debug)]
struct Listed {
    comma: bool,
    /// The bits of the current character, for a text in Huffman's code.
    code: Option<Code>,
}

#[derive(Debug, Default)]
struct Code {
    bits: u32,
    count: u32,
}

/// The last code of each length (RFC 7541, appendix B). Longer ones do not appear in addresses.
const LAST_CODES: [(u32, u32); 10] = [
    (5, 0x9),
    (6, 0x2d),
    (7, 0x7b),
    (8, 0xfd),
    (10, 0x3fc),
    (11, 0x7fc),
    (12, 0xffb),
    (13, 0x1ffd),
    (14, 0x3ffd),
    (15, 0x7ffe),
];
const COMMA: (u32, u32) = (8, 0xfa);
/// Its last bit makes it a `B`.
const COLON: (u32, u32) = (7, 0x5c);

impl Listed {
    fn new(huffman: bool) -> Listed {
        Listed {
            comma: false,
            code: huffman.then(Code::default),
        }
    }

    fn mend(&mut self, byte: &mut u8) {
        let Some(code) = &mut self.code else {
            self.comma |= *byte == b',';
            let is_allowed = byte.is_ascii_alphanumeric() || b".-,".contains(byte);
            if self.comma && !is_allowed {
                *byte = b'-';
            }
            return;
        };
        for bit in (0..8).rev() {
            code.bits = code.bits << 1 | u32::from(*byte >> bit & 1);
            code.count += 1;
            let known = (code.count, code.bits);
            let is_whole = |last: &(u32, u32)| last.0 == known.0 && known.1 <= last.1;
            if !LAST_CODES.iter().any(is_whole) {
                // What is longer than any known code is no address; its end is never found.
                code.count = code.count.min(30);
                continue;
            }
            self.comma |= known == COMMA;
            if self.comma && known == COLON {
                *byte |= 1 << bit;
            }
            *code = Code::default();
        }
    }
}

#[cfg(test)]
mod tests;
