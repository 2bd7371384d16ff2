// Package recordbatch encodes and decodes Kafka record batches (format 2), the format in which
// records are both sent and stored.
//
//	bytes  field                              covered by the CRC
//	 0- 7  base offset                        no: the partition sets it when a batch is read
//	 8-11  length of the remaining bytes      no
//	12-15  partition leader epoch             no: set to the Raft term when a batch is read
//	16     magic, always 2                    no
//	17-20  CRC32C of bytes 21 to the end      -
//	21-22  attributes (codec and flags)       yes
//	23-26  last offset delta                  yes
//	27-42  first and max timestamp            yes
//	43-56  producer ID, epoch, base sequence  yes
//	57-60  number of records                  yes
//	61-    records                            yes
//
// Because the base offset is outside the CRC, a state machine assigns offsets without touching the
// records, and a consumer verifies the checksum that the producer computed.
//
// There are three levels of decoding:
//
//   - ParseHeader reads the 61-byte header and does not allocate. It is used when a Raft entry is
//     applied.
//   - Validate also checks the checksum and every record. It is used by the node that receives a
//     batch from a client.
//   - Decode returns the records.
//
// Validate and Decode reject a compressed batch with ErrCompressed, while ParseHeader accepts it.
// Inflate decompresses a batch and Compress compresses one. The package is stateless and has no
// knowledge of topics, assigned offsets or producer state.
//
// Log compaction removes records from a batch (Filter), and the remaining records keep their
// offsets. ParseHeader, Check and Validate reject such a batch, because a producer must not send
// one. Readers use ParseStoredHeader and CheckStored, and take the end of a batch from
// Info.EndOffset.
//
// ParseHeader, Check and Validate also reject transactional batches. Info.Transactional identifies
// such a batch, and Info.Control identifies the marker that ends a transaction (NewMarker).
//
// In a batch of the timestamp type LogAppendTime, the header's max timestamp is the timestamp of
// every record. Decode and Times take that into account. ToCreateTime converts such a batch for
// readers that do not support this timestamp type.
//
// The encoding is written by hand because kmsg (franz-go) expects records that are already encoded
// and record lengths that the caller has computed. The tests check the two implementations against
// each other.
package recordbatch
