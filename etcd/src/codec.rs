//! tonic's protobuf codec with small buffers. By default, each call allocates 8 KiB in each direction.

use crate::grpc::Wire;
use std::marker::PhantomData;
use tonic::codec::{BufferSettings, Codec};
use tonic_prost::ProstCodec;

/// Initial size of a buffer in bytes. Most messages fit.
const BUFFER_LEN: usize = 512;
/// Bytes of a stream's messages that are sent together. tonic's default.
const CHUNK_LEN: usize = 32 << 10;

/// Encodes `E`, and decodes `D`.
#[derive(Default)]
pub(crate) struct Small<E, D>(PhantomData<(E, D)>);

impl<E: Wire, D: Wire> Codec for Small<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = <ProstCodec<E, D> as Codec>::Encoder;
    type Decoder = <ProstCodec<E, D> as Codec>::Decoder;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<E, D>::raw_encoder(BufferSettings::new(BUFFER_LEN, CHUNK_LEN))
    }

    fn decoder(&mut self) -> Self::Decoder {
        ProstCodec::<E, D>::raw_decoder(BufferSettings::new(BUFFER_LEN, CHUNK_LEN))
    }
}
