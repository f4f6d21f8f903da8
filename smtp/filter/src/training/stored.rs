//! The stored form of a model, with a log of what it was taught.

use bytes::Bytes;
use core_types::codec;
use core_types::limits::ENTRY_BYTES_MAX;
use mailstore::StoreError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use spam::Model;

use super::TrainingError;
use super::lessons::Example;

#[derive(Default)]
pub(super) struct Stored<Log> {
    pub(super) model: Model,
    pub(super) log: Log,
}

impl<Log: Serialize + DeserializeOwned> Stored<Log> {
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, TrainingError> {
        let decoded = codec::decode::<(Bytes, Log)>(VERSION, bytes, ENTRY_BYTES_MAX);
        let (model, log) = decoded.map_err(|_| TrainingError::Unreadable)?;
        let model = Model::from_bytes(&model).ok_or(TrainingError::Unreadable)?;
        Ok(Self { model, log })
    }

    /// Learns the examples, and returns the model and the bytes to store.
    pub(super) fn learn(mut self, examples: &[Example]) -> Result<(Model, Vec<u8>), StoreError> {
        for example in examples {
            self.model.learn(&example.features, example.class);
        }
        let bytes = codec::encode(
            VERSION,
            &(Bytes::from(self.model.to_bytes()), &self.log),
            ENTRY_BYTES_MAX,
        );
        Ok((self.model, bytes.map_err(|_| StoreError::TooLarge("model"))?))
    }
}

const VERSION: u8 = 1;
