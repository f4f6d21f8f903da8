//! XTS-AES-256 (IEEE 1619) with sectors of 512 bytes, on whole 16-byte blocks.
//!
//! Each block is encrypted independently of its neighbours, so a torn write harms only the sectors that it missed, and
//! an overwrite reuses no keystream. There is one addition to the standard: stored zeros decrypt to zeros. That keeps
//! holes and preallocated space as they are on a plain disk.

use aes::cipher::{Array, BlockCipherDecrypt as _, BlockCipherEncrypt as _, KeyInit as _};
use aes::{Aes256, Block};

pub(crate) const BLOCK_BYTES: usize = 16;
const SECTOR_BLOCKS: usize = 32;
const ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Encrypt,
    Decrypt,
}

pub(crate) struct Xts {
    data: Aes256,
    tweak: Aes256,
}

impl Xts {
    pub(crate) fn new(data_key: [u8; 32], tweak_key: [u8; 32]) -> Self {
        Self {
            data: Aes256::new(&Array::from(data_key)),
            tweak: Aes256::new(&Array::from(tweak_key)),
        }
    }

    /// Transforms the whole blocks of `bytes`, which start at `offset`, a multiple of [`BLOCK_BYTES`].
    pub(crate) fn apply(&self, direction: Direction, offset: u64, bytes: &mut [u8]) {
        let mut blocks = bytes.as_chunks_mut::<BLOCK_BYTES>().0;
        let mut number = offset / BLOCK_BYTES as u64;
        while !blocks.is_empty() {
            let skipped = (number % SECTOR_BLOCKS as u64) as usize;
            let count = blocks.len().min(SECTOR_BLOCKS - skipped);
            let (part, rest) = blocks.split_at_mut(count);
            if part.iter().any(|block| *block != ZEROS) {
                self.apply_in_sector(direction, number / SECTOR_BLOCKS as u64, skipped, part);
            }
            blocks = rest;
            number += count as u64;
        }
    }

    fn apply_in_sector(&self, direction: Direction, sector: u64, skipped: usize, blocks: &mut [[u8; BLOCK_BYTES]]) {
        let mut first = Block::from(u128::from(sector).to_le_bytes());
        self.tweak.encrypt_block(&mut first);
        let first = (0..skipped).fold(u128::from_le_bytes(first.0), |tweak, _| double(tweak));

        let mut buffer = [Block::default(); SECTOR_BLOCKS];
        let buffer = buffer.split_at_mut(blocks.len()).0;
        let mut tweak = first;
        for (masked, block) in buffer.iter_mut().zip(blocks.iter()) {
            masked.0 = xor(*block, tweak);
            tweak = double(tweak);
        }
        match direction {
            Direction::Encrypt => self.data.encrypt_blocks(buffer),
            Direction::Decrypt => self.data.decrypt_blocks(buffer),
        }
        tweak = first;
        for (masked, block) in buffer.iter().zip(blocks) {
            if direction == Direction::Encrypt || *block != ZEROS {
                *block = xor(masked.0, tweak);
            }
            tweak = double(tweak);
        }
    }
}

fn xor(block: [u8; BLOCK_BYTES], tweak: u128) -> [u8; BLOCK_BYTES] {
    (u128::from_le_bytes(block) ^ tweak).to_le_bytes()
}

/// Multiplies by x in GF(2^128).
fn double(tweak: u128) -> u128 {
    (tweak << 1) ^ ((tweak >> 127) * 0x87)
}
