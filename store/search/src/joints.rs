//! A Bloom filter of where a document's words meet. It rules out most messages that have a phrase's words elsewhere.
//!
//! A joint is a space with the two octets on each side, in either spelling of the umlauts.

use crate::borders::Borders;
use crate::umlaut::{Spelling, UMLAUT};

/// Takes the folded text of a message.
pub(crate) struct JointFilter {
    /// A bit for each hash.
    bits: Vec<u8>,
    /// The end of the last piece.
    tail: Vec<u8>,
}

impl JointFilter {
    pub(crate) fn new() -> Self {
        Self {
            bits: vec![0; FILTER_BYTES_MAX],
            tail: Vec::new(),
        }
    }

    /// Takes the next piece.
    pub(crate) fn add(&mut self, folded: &[u8]) {
        self.tail.extend_from_slice(folded);
        let text = self.tail.as_slice();
        let bits = self.bits.as_mut_slice();
        for at in Borders::of(text) {
            let Some(joint) = joint_at(text, at) else {
                continue;
            };
            if joint.iter().all(|octet| *octet != UMLAUT) {
                insert(bits, joint);
                continue;
            }

            for spelling in Spelling::ALL {
                if let Some(spelled) = spelled_joint_at(text, at, spelling) {
                    insert(bits, spelled);
                }
            }
        }
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_BYTES));
    }

    /// The filter, at a size in proportion to its joints.
    pub(crate) fn finish(self) -> Vec<u8> {
        let words = self.bits.as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
        let set_count: u32 = words.clone().map(u64::count_ones).sum();
        let length = (set_count as usize / HASHES_PER_BYTE).clamp(1, FILTER_BYTES_MAX);

        let mut filter = vec![0; length];
        for (first, mut word) in (0..=u16::MAX).step_by(64).zip(words) {
            while word != 0 {
                set(&mut filter, first + word.trailing_zeros() as u16);
                word &= word - 1;
            }
        }
        filter
    }
}

/// The joints of a key, for each distinct spelling.
pub(crate) struct Joints(Vec<Vec<u16>>);

impl Joints {
    pub(crate) fn of(folded: &[u8]) -> Self {
        let of_spelling = |spelling: Spelling| {
            let spelled = spelling.of(folded);
            Vec::from_iter(hashes(&spelled).take(LOOKED_UP_MAX).flatten())
        };
        let mut spellings = Vec::from(Spelling::ALL.map(of_spelling));
        spellings.dedup();
        Self(spellings)
    }

    /// Whether no filter can rule the key out.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.iter().any(Vec::is_empty)
    }

    /// Whether the text of a filter may contain the key.
    pub(crate) fn may_be_in(&self, filter: &[u8]) -> bool {
        let is_set = |probe: &u16| {
            let (at, bit) = position(*probe, filter.len());
            filter.get(at).is_none_or(|bits| bits & bit != 0)
        };
        self.0.iter().any(|probes| probes.iter().all(is_set))
    }
}

/// Two hashes for each joint of a text.
fn hashes(spelled: &[u8]) -> impl Iterator<Item = [u16; 2]> {
    Borders::of(spelled)
        .filter_map(|at| joint_at(spelled, at))
        .map(hash_pair)
}

/// The two octets on each side of a space.
#[inline]
fn joint_at(text: &[u8], at: usize) -> Option<[u8; 4]> {
    let &[a, b, b' ', c, d] = text.get(at.checked_sub(2)?..at + 3)? else {
        return None;
    };
    Some([a, b, c, d])
}

/// The same in one spelling of a folded text.
fn spelled_joint_at(folded: &[u8], at: usize, spelling: Spelling) -> Option<[u8; 4]> {
    let spell = |octet: &u8| match *octet {
        UMLAUT => (spelling == Spelling::WithE).then_some(b'E'),
        other => Some(other),
    };
    let mut before = folded.get(..at)?.iter().rev().filter_map(spell);
    let mut after = folded.get(at + 1..)?.iter().filter_map(spell);

    let last = before.next()?;
    Some([before.next()?, last, after.next()?, after.next()?])
}

#[inline]
fn hash_pair(joint: [u8; 4]) -> [u16; 2] {
    let hash = u64::from(u32::from_le_bytes(joint)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    [(hash >> 48) as u16, (hash >> 32) as u16]
}

/// Sets the bits of a joint.
#[inline]
fn insert(filter: &mut [u8], joint: [u8; 4]) {
    for hash in hash_pair(joint) {
        set(filter, hash);
    }
}

#[inline]
fn set(filter: &mut [u8], hash: u16) {
    let (at, bit) = position(hash, filter.len());
    if let Some(bits) = filter.get_mut(at) {
        *bits |= bit;
    }
}

/// The octet and the bit of a hash.
fn position(hash: u16, filter_bytes: usize) -> (usize, u8) {
    let bit = usize::from(hash) * filter_bytes / FILTER_BYTES_MAX;
    (bit / 8, 1 << (bit % 8))
}

/// A bit for each hash. The filter of a very long text fills up, and rules nothing out.
const FILTER_BYTES_MAX: usize = 8 * 1024;
/// A joint that the text lacks then passes in a tenth of the cases.
const HASHES_PER_BYTE: usize = 3;
/// Four letters with their umlauts.
const TAIL_BYTES: usize = 8;
/// Joints of a long phrase that are looked up.
const LOOKED_UP_MAX: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_of_any_size_has_its_joints_and_passes_a_tenth_of_the_others() {
        let phrase = |number: u32| {
            let random = crc32c::crc32c(&number.to_le_bytes()).to_le_bytes();
            let [a, b, c, d] = random.map(|octet| b'A' + octet % 26);
            [a, b, b' ', c, d, b'.', b'.']
        };
        for count in [100, 270, 520, 1100, 2200, 4000] {
            let mut filter = JointFilter::new();
            for number in 0..count {
                filter.add(&phrase(number));
            }
            let filter = filter.finish();
            assert!(filter.len() <= 2 * count as usize / HASHES_PER_BYTE, "{count}");

            let passes = |number: &u32| Joints::of(&phrase(*number)).may_be_in(&filter);
            assert!((0..count).all(|number| passes(&number)), "{count}");
            let wrong = (count..count + 2000).filter(passes).count();
            assert!(wrong < 260, "{wrong} of 2000 with {count} joints");
        }
    }

    #[test]
    fn a_filter_has_exactly_the_joints_of_both_spellings() {
        let folded = crate::fold("ä bö üx a öä ü x süß übel zu Öl ö");
        for start in 0..folded.len() {
            for end in start..=folded.len() {
                let text = &folded[start..end];
                let mut filter = JointFilter::new();
                filter.add(text);

                let mut expected = vec![0_u8; FILTER_BYTES_MAX];
                for spelling in Spelling::ALL {
                    let spelled = spelling.of(text);
                    for probe in hashes(&spelled).flatten() {
                        let (at, bit) = position(probe, FILTER_BYTES_MAX);
                        expected[at] |= bit;
                    }
                }
                assert!(filter.bits == expected, "{start}..{end}");
            }
        }
    }
}
