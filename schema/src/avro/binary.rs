//! The elements of Avro's binary encoding. Reading allocates nothing.

use prost::encoding::encode_varint;

const TRUNCATED: &str = "the Avro record is truncated, or has another schema";

pub type Read<T> = Result<T, &'static str>;

/// The rest of a record.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    pub fn long(&mut self) -> Read<i64> {
        let (mut zigzag, mut shift) = (0_u64, 0);
        while shift < u64::BITS {
            let [byte, rest @ ..] = self.0 else {
                return Err(TRUNCATED);
            };
            self.0 = rest;
            zigzag |= u64::from(byte & 0x7f) << shift;
            if *byte < 0x80 {
                return Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
            }
            shift += 7;
        }
        Err("a number has more than ten bytes")
    }

    pub fn int(&mut self) -> Read<i32> {
        i32::try_from(self.long()?).or(Err("an int has more than 32 bits"))
    }

    pub fn boolean(&mut self) -> Read<bool> {
        match self.array()? {
            [byte @ (0 | 1)] => Ok(byte == 1),
            _ => Err("a boolean is neither 0 nor 1"),
        }
    }

    pub fn array<const N: usize>(&mut self) -> Read<[u8; N]> {
        self.fixed(N as u64)?.try_into().or(Err(TRUNCATED))
    }

    pub fn fixed(&mut self, size: u64) -> Read<&'a [u8]> {
        let size = usize::try_from(size).or(Err(TRUNCATED))?;
        self.0.split_off(..size).ok_or(TRUNCATED)
    }

    pub fn bytes(&mut self) -> Read<&'a [u8]> {
        let size = u64::try_from(self.long()?).or(Err("a length is negative"))?;
        self.fixed(size)
    }

    pub fn string(&mut self) -> Read<&'a str> {
        std::str::from_utf8(self.bytes()?).or(Err("a string is not valid UTF-8"))
    }

    /// The branch of a union, or the symbol of an enum.
    pub fn choice<'t, T>(&mut self, all: &'t [T]) -> Read<&'t T> {
        let index = usize::try_from(self.long()?).unwrap_or(usize::MAX);
        all.get(index)
            .ok_or("the index of a union or an enum is out of range")
    }

    /// The number of items in the next block of an array or a map; 0 at the end.
    pub fn block(&mut self) -> Read<u64> {
        let count = self.long()?;
        if count < 0 {
            // The size of the block in bytes.
            self.long()?;
        }
        Ok(count.unsigned_abs())
    }
}

pub fn long(number: i64) -> Vec<u8> {
    let mut out = Vec::new();
    encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), &mut out);
    out
}

/// Content after its length or its index.
pub fn prefixed(number: usize, content: &[u8]) -> Vec<u8> {
    [&long(number as i64), content].concat()
}

pub fn bytes(content: &[u8]) -> Vec<u8> {
    prefixed(content.len(), content)
}

/// The encoded items of an array, or the entries of a map.
pub fn blocks(items: &[Vec<u8>]) -> Vec<u8> {
    let mut out = prefixed(items.len(), &items.concat());
    out.extend((!items.is_empty()).then_some(0));
    out
}
