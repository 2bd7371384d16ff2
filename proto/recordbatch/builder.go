package recordbatch

const builderCapacityBytesMin = 4 << 10

// Builder encodes one uncompressed batch incrementally, so the caller does not have to keep the
// records until the batch is complete. The zero value is an empty Builder.
type Builder struct {
	encodedBatch                             []byte
	recordCount                              int
	firstTimestampMillis, maxTimestampMillis int64
}

// Grow reserves capacity for a batch of the given total size in bytes.
func (b *Builder) Grow(bytes int) {
	if bytes <= cap(b.encodedBatch) {
		return
	}
	grown := make([]byte, len(b.encodedBatch), bytes)
	copy(grown, b.encodedBatch)
	b.encodedBatch = grown
}

// Add appends r to the batch. The caller may reuse the slices in r afterwards.
func (b *Builder) Add(r *Record) {
	if b.recordCount == 0 {
		b.encodedBatch = append(b.encodedBatch, make([]byte, HeaderBytes)...)
		b.firstTimestampMillis = r.TimestampMillis
		b.maxTimestampMillis = r.TimestampMillis
	}

	if need := len(b.encodedBatch) + r.EncodedBytesMax(); need > cap(b.encodedBatch) {
		b.Grow(max(need, 2*cap(b.encodedBatch), builderCapacityBytesMin))
	}

	b.encodedBatch = appendRecord(b.encodedBatch, r, b.recordCount, b.firstTimestampMillis)
	b.maxTimestampMillis = max(b.maxTimestampMillis, r.TimestampMillis)
	b.recordCount++
}

// Len returns the size of the batch so far in bytes, or 0 if no record was added.
func (b *Builder) Len() int { return len(b.encodedBatch) }

// Batch returns the added records as a batch from producer p. It applies the same size and count
// checks as Encode, and writes the same header. The Builder must not be used afterwards.
func (b *Builder) Batch(p Producer) ([]byte, error) {
	if err := checkProducerAndCount(p, b.recordCount); err != nil {
		return nil, err
	}
	if err := checkBatchSize(len(b.encodedBatch)); err != nil {
		return nil, err
	}
	putHeader(b.encodedBatch, p, b.recordCount, b.firstTimestampMillis, b.maxTimestampMillis)
	return b.encodedBatch, nil
}
