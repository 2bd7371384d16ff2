package soak

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	valueBytes  = 1024
	headerBytes = 10
	keyBytes    = 4
	// paddingVariantCount is the number of different byte strings that pad a record value after its
	// header.
	paddingVariantCount = 4096
)

// randomPaddingBytes holds the bytes that fill up the values. They are random, so they cannot be
// compressed.
var randomPaddingBytes = func() []byte {
	b := make([]byte, paddingVariantCount+valueBytes)
	rand.NewChaCha8([32]byte{}).Read(b) // It never fails.
	return b
}()

// payload is the content of a record's value.
type payload struct {
	// sequence numbers the records of one producer in one partition. In the compacted topic, it
	// numbers the records of one key.
	sequence uint64
	producer uint8
	aborted  bool // the producer will abort the record's transaction
}

func (p payload) padding() []byte {
	return randomPaddingBytes[p.sequence%paddingVariantCount:][:valueBytes-headerBytes]
}

func (p payload) encode() []byte {
	value := binary.BigEndian.AppendUint64(make([]byte, 0, valueBytes), p.sequence)
	var aborted byte
	if p.aborted {
		aborted = 1
	}
	return append(append(value, p.producer, aborted), p.padding()...)
}

func decodePayload(value []byte) (payload, error) {
	if len(value) != valueBytes {
		return payload{}, fmt.Errorf("the value has %d bytes instead of %d", len(value), valueBytes)
	}
	p := payload{sequence: binary.BigEndian.Uint64(value), producer: value[8], aborted: value[9] != 0}
	if !bytes.Equal(value[headerBytes:], p.padding()) {
		return payload{}, errors.New("the value is corrupt")
	}
	return p, nil
}

// sequenceChecker checks that records arrive in order. It holds the next expected sequence number,
// indexed by producer and then by partition.
type sequenceChecker [][]uint64

func newSequenceChecker(producers, partitions int) sequenceChecker {
	c := make(sequenceChecker, producers)
	for i := range c {
		c[i] = make([]uint64, partitions)
	}
	return c
}

// check returns an error unless r is the next committed record of its producer and partition.
func (c sequenceChecker) check(r *kgo.Record) error {
	p, err := decodePayload(r.Value)
	switch {
	case err != nil:
		return err
	case p.aborted:
		return errors.New("the record belongs to an aborted transaction")
	case int(p.producer) >= len(c):
		return fmt.Errorf("the record names the unknown producer %d", p.producer)
	}

	next := &c[p.producer][r.Partition]
	switch {
	case p.sequence < *next:
		return fmt.Errorf("duplicate: producer %d has sequence number %d instead of %d", p.producer, p.sequence, *next)
	case p.sequence > *next:
		return fmt.Errorf("gap: producer %d has sequence number %d instead of %d", p.producer, p.sequence, *next)
	}

	*next++
	return nil
}

// keyVersions holds the latest version of each key. Versions start at 1.
type keyVersions []uint64

// add records the version number that r carries for its key. The version must be newer than the
// key's previous version.
func (v keyVersions) add(r *kgo.Record) error {
	p, err := decodePayload(r.Value)
	if err != nil {
		return err
	}
	if len(r.Key) != keyBytes || binary.BigEndian.Uint32(r.Key) >= uint32(len(v)) {
		return fmt.Errorf("unknown key %x", r.Key)
	}

	key := binary.BigEndian.Uint32(r.Key)
	if p.sequence <= v[key] {
		return fmt.Errorf("version %d of key %d follows version %d", p.sequence, key, v[key])
	}

	v[key] = p.sequence
	return nil
}

// compare checks that each key has the same version in v as in written. It returns an error for the
// first key that differs.
func (v keyVersions) compare(written keyVersions) error {
	for key, version := range written {
		if v[key] != version {
			return fmt.Errorf("key %d has version %d instead of %d", key, v[key], version)
		}
	}
	return nil
}

// keyedRecordGenerator generates the records of the compacted topic. It first writes every key
// once, so that the live data has a constant size afterward. It then follows a Zipf distribution,
// so that the last value of a rare key must survive many compaction passes.
type keyedRecordGenerator struct {
	versions       keyVersions
	writtenRecords uint64
	zipf           *rand.Zipf
}

func newKeyedRecordGenerator(keys int) *keyedRecordGenerator {
	return &keyedRecordGenerator{
		versions: make(keyVersions, keys),
		zipf:     rand.NewZipf(rand.New(rand.NewPCG(1, 1)), 1.5, 100, uint64(keys-1)),
	}
}

func (k *keyedRecordGenerator) nextRecord(partitions int) *kgo.Record {
	key := k.writtenRecords
	if key >= uint64(len(k.versions)) {
		key = k.zipf.Uint64()
	}
	k.writtenRecords++
	k.versions[key]++
	return &kgo.Record{Partition: int32(key % uint64(partitions)), Key: binary.BigEndian.AppendUint32(nil, uint32(key)),
		Value: payload{sequence: k.versions[key]}.encode()}
}
