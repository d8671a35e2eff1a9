//! HyperLogLog, as a string in the format of Redis. Hash, encodings and estimator are those of Redis, so both count the
//! same, and can exchange the strings.
//!
//! | bytes | content |
//! | --- | --- |
//! | 4 | `HYLL` |
//! | 1 | 0 for dense, 1 for sparse |
//! | 3 | unused |
//! | 8 | a cached count, little endian; stale if its highest bit is set |
//! | rest | dense: 16,384 registers of 6 bits, lowest bits first. Sparse: [`Run`]s that cover all registers |
//!
//! The estimator is from Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (2017).

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// Bits of a hash that decide the value of a register.
const VALUE_BITS: usize = 64 - INDEX_BITS as usize;
const MAGIC: &[u8] = b"HYLL";
const ENCODING_AT: usize = 4;
const COUNT_AT: usize = 8;
const HEADER: usize = 16;
const STALE: u8 = 0x80;
const DENSE_SIZE: usize = HEADER + REGISTERS * 6 / 8;

/// The reason why a string is no HyperLogLog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Invalid {
    /// The header is wrong, or a dense string has the wrong length.
    Header,
    /// The runs of a sparse string do not cover exactly all registers.
    Runs,
}

/// Neighbouring registers with one value, in a sparse string.
///
/// | bits | registers |
/// | --- | --- |
/// | `00llllll` | up to 64 zeros |
/// | `01llllll llllllll` | up to 16,384 zeros |
/// | `1vvvvvll` | up to 4 with a value of up to 32 |
///
/// Lengths and values are stored less one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// Value of each register.
    pub value: u8,
    /// Number of registers.
    pub len: usize,
}

impl Run {
    const VALUE_MAX: u8 = 32;
    const VALUES_LEN_MAX: usize = 4;

    /// Returns the run at the start of `bytes`, and its size.
    fn read(bytes: &[u8]) -> Option<(Self, usize)> {
        let first = *bytes.first()?;
        let (value, len, size) = match first >> 6 {
            0 => (0, usize::from(first), 1),
            1 => (0, usize::from(first & 0x3f) << 8 | usize::from(*bytes.get(1)?), 2),
            _ => ((first >> 2 & 0x1f) + 1, usize::from(first & 3), 1),
        };
        Some((Self { value, len: len + 1 }, size))
    }

    /// Appends the run, unless it is empty.
    fn write(self, out: &mut Vec<u8>) {
        match (self.value, self.len.checked_sub(1)) {
            (_, None) => {}
            (0, Some(len @ ..64)) => out.push(len as u8),
            (0, Some(len)) => out.extend([0x40 | (len >> 8) as u8, len as u8]),
            (value, Some(len)) => out.push(0x80 | (value - 1) << 2 | len as u8),
        }
    }
}

/// A valid HyperLogLog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HyperLogLog(Vec<u8>);

impl Default for HyperLogLog {
    fn default() -> Self {
        let mut bytes = MAGIC.to_vec();
        bytes.resize(HEADER, 0);
        bytes[ENCODING_AT] = 1;
        bytes[HEADER - 1] = STALE;
        Run { value: 0, len: REGISTERS }.write(&mut bytes);
        Self(bytes)
    }
}

impl HyperLogLog {
    /// Checks a string.
    ///
    /// # Errors
    /// If it is no HyperLogLog.
    pub fn decode(bytes: Vec<u8>) -> Result<Self, Invalid> {
        if bytes.len() < HEADER || !bytes.starts_with(MAGIC) {
            return Err(Invalid::Header);
        }
        match bytes[ENCODING_AT] {
            0 if bytes.len() == DENSE_SIZE => Ok(Self(bytes)),
            1 => {
                let sparse = Self(bytes);
                let runs = sparse.runs().take(REGISTERS);
                let sums = runs.fold((0, HEADER), |sum, run| (sum.0 + run.0.len, sum.1 + run.1));
                if sums == (REGISTERS, sparse.0.len()) { Ok(sparse) } else { Err(Invalid::Runs) }
            }
            _ => Err(Invalid::Header),
        }
    }

    /// The string.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns whether the encoding is dense.
    pub fn is_dense(&self) -> bool {
        self.0[ENCODING_AT] == 0
    }

    /// The runs of a sparse string, each with its size in bytes. A dense string has none.
    pub fn runs(&self) -> impl Iterator<Item = (Run, usize)> {
        let mut rest = if self.is_dense() { &[] } else { &self.0[HEADER..] };
        std::iter::from_fn(move || Run::read(rest).inspect(|(_, size)| rest = &rest[*size..]))
    }

    /// The values of all registers.
    pub fn registers(&self) -> Vec<u8> {
        let mut registers = Vec::with_capacity(REGISTERS);
        if self.is_dense() {
            for bytes in self.0[HEADER..].as_chunks::<3>().0 {
                let bits = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]);
                registers.extend([0, 6, 12, 18].map(|shift| (bits >> shift) as u8 & 63));
            }
        }
        self.runs().for_each(|(run, _)| registers.resize(registers.len() + run.len, run.value));
        registers
    }

    /// The estimated number of distinct elements.
    pub fn count(&self) -> u64 {
        if self.0[HEADER - 1] & STALE == 0 {
            return u64::from_le_bytes(std::array::from_fn(|at| self.0[COUNT_AT + at]));
        }
        if self.is_dense() {
            return estimate(self.registers().into_iter().map(|value| Run { value, len: 1 }));
        }
        estimate(self.runs().map(|(run, _)| run))
    }

    /// Adds an element, and returns whether a register has changed. A sparse string becomes dense instead of growing
    /// beyond `sparse_size_max` bytes.
    pub fn add(&mut self, element: &[u8], sparse_size_max: usize) -> bool {
        let hash = murmur(element);
        let value = (hash >> INDEX_BITS | 1 << VALUE_BITS).trailing_zeros() + 1;
        self.raise(hash as usize % REGISTERS, value as u8, sparse_size_max)
    }

    /// Adds all elements of a union.
    pub fn merge(&mut self, union: &Union, sparse_size_max: usize) {
        if union.has_dense {
            self.make_dense();
        }
        for (index, value) in union.registers.iter().enumerate().filter(|(_, value)| **value > 0) {
            self.raise(index, *value, sparse_size_max);
        }
        self.0[HEADER - 1] |= STALE;
    }

    /// Changes the encoding to dense. Returns false if it was dense.
    pub fn make_dense(&mut self) -> bool {
        if self.is_dense() {
            return false;
        }
        let registers = self.registers();
        self.0.truncate(HEADER);
        self.0[ENCODING_AT] = 0;
        for four in registers.as_chunks::<4>().0 {
            let bits = four.iter().rfold(0, |bits, value| bits << 6 | u32::from(*value));
            self.0.extend_from_slice(&bits.to_le_bytes()[..3]);
        }
        true
    }

    /// Raises a register to at least `value`, and returns whether it has changed.
    fn raise(&mut self, index: usize, value: u8, sparse_size_max: usize) -> bool {
        let fits = !self.is_dense() && value <= Run::VALUE_MAX;
        let sparse = fits.then(|| self.raise_sparse(index, value, sparse_size_max)).flatten();
        let has_changed = sparse.unwrap_or_else(|| {
            self.make_dense();
            self.raise_dense(index, value)
        });
        if has_changed {
            self.0[HEADER - 1] |= STALE;
        }
        has_changed
    }

    fn raise_dense(&mut self, index: usize, value: u8) -> bool {
        let bytes = &mut self.0[HEADER + index / 4 * 3..][..3];
        let (bits, shift) = (u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0]), index % 4 * 6);
        let rise = u32::from(value).saturating_sub(bits >> shift & 63);
        bytes.copy_from_slice(&(bits + (rise << shift)).to_le_bytes()[..3]);
        rise > 0
    }

    /// Returns `None`, and changes nothing, if the string would grow beyond `size_max`.
    fn raise_sparse(&mut self, index: usize, value: u8, size_max: usize) -> Option<bool> {
        let (mut previous, mut at, mut first) = (HEADER, HEADER, 0);
        let (old, size) = loop {
            let (run, size) = Run::read(&self.0[at..])?;
            if index < first + run.len {
                break (run, size);
            }
            (previous, at, first) = (at, at + size, first + run.len);
        };
        if old.value >= value {
            return Some(false);
        }
        let mut new = Vec::new();
        Run { len: index - first, ..old }.write(&mut new);
        Run { value, len: 1 }.write(&mut new);
        Run { len: first + old.len - index - 1, ..old }.write(&mut new);
        if new.len() > size && self.0.len() + new.len() - size > size_max {
            return None;
        }
        self.0.splice(at..at + size, new);
        self.join_runs(previous);
        Some(true)
    }

    /// Joins equal neighbours among the five runs from `at` on, which are all that one change can affect.
    fn join_runs(&mut self, mut at: usize) {
        for _ in 0..5 {
            let Some((run, size)) = Run::read(&self.0[at..]) else { return };
            let next = Run::read(&self.0[at + size..]).map(|(next, _)| next).filter(|next| {
                run.value > 0
                    && next.value == run.value
                    && run.len + next.len <= Run::VALUES_LEN_MAX
            });
            match next {
                Some(next) => {
                    self.0[at] += next.len as u8;
                    self.0.remove(at + 1);
                }
                None => at += size,
            }
        }
    }
}

/// The union of several HyperLogLogs.
#[derive(Debug, Clone)]
pub struct Union {
    registers: Vec<u8>,
    has_dense: bool,
}

impl Default for Union {
    fn default() -> Self {
        Self { registers: vec![0; REGISTERS], has_dense: false }
    }
}

impl Union {
    /// Adds the elements of `other`.
    pub fn add(&mut self, other: &HyperLogLog) {
        self.has_dense |= other.is_dense();
        for (own, other) in self.registers.iter_mut().zip(other.registers()) {
            *own = other.max(*own);
        }
    }

    /// The estimated number of distinct elements.
    pub fn count(&self) -> u64 {
        estimate(self.registers.iter().map(|value| Run { value: *value, len: 1 }))
    }
}

/// Algorithm 6 of Ertl's paper.
fn estimate(runs: impl Iterator<Item = Run>) -> u64 {
    let mut histogram = [0_u32; 64];
    runs.for_each(|run| histogram[usize::from(run.value)] += run.len as u32);
    let (all, histogram) = (REGISTERS as f64, histogram.map(f64::from));
    let saturated = all * tau((all - histogram[VALUE_BITS + 1]) / all);
    let middle =
        histogram[1..=VALUE_BITS].iter().rfold(saturated, |sum, count| (sum + count) / 2.0);
    let alpha = 0.5 * std::f64::consts::LOG2_E;
    (alpha * all * all / (middle + all * sigma(histogram[0] / all))).round() as u64
}

/// The correction for the share `x` of registers that are zero: x + Σ x^(2^k) · 2^(k-1).
fn sigma(x: f64) -> f64 {
    if x == 1.0 {
        return f64::INFINITY;
    }
    let (mut sum, mut power, mut weight) = (x, x * x, 1.0);
    while sum + power * weight != sum {
        (sum, power, weight) = (sum + power * weight, power * power, 2.0 * weight);
    }
    sum
}

/// The correction for the share `x` of registers that are not saturated: (1 - x - Σ (1 - x^(2^-k))² · 2^-k) / 3.
fn tau(x: f64) -> f64 {
    if x == 0.0 {
        return 0.0;
    }
    let (mut sum, mut root, mut weight) = (1.0 - x, x.sqrt(), 0.5);
    loop {
        let next = sum - (1.0 - root) * (1.0 - root) * weight;
        if next == sum {
            return sum / 3.0;
        }
        (sum, root, weight) = (next, root.sqrt(), weight / 2.0);
    }
}

/// Austin Appleby's MurmurHash64A, with the seed of Redis.
fn murmur(bytes: &[u8]) -> u64 {
    let multiply = |number: u64| number.wrapping_mul(0xc6a4_a793_5bd1_e995);
    let fold = |number: u64| number ^ number >> 47;
    let (words, tail) = bytes.as_chunks();
    let mut hash = 0xadc8_3b19 ^ multiply(bytes.len() as u64);
    for word in words {
        hash = multiply(hash ^ multiply(fold(multiply(u64::from_le_bytes(*word)))));
    }
    if !tail.is_empty() {
        hash = multiply(hash ^ tail.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)));
    }
    fold(multiply(fold(hash)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(numbers: std::ops::Range<u32>, sparse_size_max: usize) -> HyperLogLog {
        let mut counter = HyperLogLog::default();
        for number in numbers {
            counter.add(format!("element:{number}").as_bytes(), sparse_size_max);
        }
        counter
    }

    /// The expected values are from Redis 7.2.
    #[test]
    fn bytes_and_counts_are_those_of_redis() {
        assert_eq!(
            of(0..3, 3000).as_bytes(),
            b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80\x44\x8e\x80\x50\xc8\x80\x4b\x27\x80\x5f\x7c"
        );
        for (len, size, count) in [
            (0, 18, 0),
            (100, 285, 99),
            (1500, 2722, 1500),
            (2000, 12304, 2004),
            (20000, 12304, 19986),
        ] {
            let counter = of(0..len, 3000);
            assert_eq!((counter.as_bytes().len(), counter.count()), (size, count), "{len}");
        }
    }

    #[test]
    fn both_encodings_and_unions_have_the_same_registers() {
        let (sparse, dense) = (of(0..3000, usize::MAX), of(0..3000, 0));
        assert!(!sparse.is_dense() && dense.is_dense());
        assert_eq!(sparse.registers(), dense.registers());
        let (mut union, mut merged) = (Union::default(), HyperLogLog::default());
        union.add(&of(0..2000, usize::MAX));
        union.add(&of(1000..3000, 0));
        merged.merge(&union, 3000);
        assert_eq!((merged, union.count()), (dense, sparse.count()));
    }

    #[test]
    fn damaged_strings_are_refused() {
        let sparse = of(0..10, 3000).0;
        for len in 0..sparse.len() {
            let expected = if len < HEADER { Invalid::Header } else { Invalid::Runs };
            assert_eq!(HyperLogLog::decode(sparse[..len].to_vec()), Err(expected));
        }
        for tail in [0, 0x40, 0x80] {
            assert_eq!(HyperLogLog::decode([&sparse[..], &[tail]].concat()), Err(Invalid::Runs));
        }
        assert_eq!(HyperLogLog::decode(of(0..10, 0).0[..100].to_vec()), Err(Invalid::Header));
    }
}
