package kafka

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// fetchedRecords is the answer to a Fetch, whose records stay where they were read to. Those in the partitions of the FetchResponse
// are not looked at.
type fetchedRecords struct {
	*kmsg.FetchResponse
	records []broker.Records // of all partitions, in order
}

// batches are those of all partitions.
func (f *fetchedRecords) batches() (all [][]byte) {
	if f == nil {
		return nil
	}
	for i := range f.records {
		all = append(all, f.records[i].Batches...)
	}
	return all
}

// release gives the records' memory back, and leaves an answer without any.
func (f *fetchedRecords) release() {
	for i := range f.records {
		f.records[i].Release()
		f.records[i] = broker.Records{}
	}
}

// addTo adds what AppendTo of kmsg.FetchResponse appends in the versions that are served, as far as there is something to say. That would
// copy the records.
func (f *fetchedRecords) addTo(m *outgoing.Message) {
	flexible := f.IsFlexible()
	m.Own = binary.BigEndian.AppendUint32(m.Own, uint32(f.ThrottleMillis))
	if f.Version >= 7 {
		m.Own = binary.BigEndian.AppendUint16(m.Own, uint16(f.ErrorCode))
		m.Own = binary.BigEndian.AppendUint32(m.Own, uint32(f.SessionID))
	}
	m.Own = appendLength(m.Own, len(f.Topics), flexible)
	records := f.records
	for i := range f.Topics {
		t := &f.Topics[i]
		if flexible {
			m.Own = appendLength(m.Own, len(t.Topic), flexible)
		} else {
			m.Own = binary.BigEndian.AppendUint16(m.Own, uint16(len(t.Topic)))
		}
		m.Own = appendLength(append(m.Own, t.Topic...), len(t.Partitions), flexible)
		for j := range t.Partitions {
			addPartition(m, &t.Partitions[j], records[0].Batches, f.Version, flexible)
			records = records[1:]
		}
		m.Own = appendNoTags(m.Own, flexible)
	}
	m.Own = appendNoTags(m.Own, flexible)
}

func addPartition(m *outgoing.Message, p *kmsg.FetchResponseTopicPartition, batches [][]byte, version int16, flexible bool) {
	m.Own = binary.BigEndian.AppendUint32(m.Own, uint32(p.Partition))
	m.Own = binary.BigEndian.AppendUint16(m.Own, uint16(p.ErrorCode))
	m.Own = binary.BigEndian.AppendUint64(m.Own, uint64(p.HighWatermark))
	m.Own = binary.BigEndian.AppendUint64(m.Own, uint64(p.LastStableOffset))
	if version >= 5 {
		m.Own = binary.BigEndian.AppendUint64(m.Own, uint64(p.LogStartOffset))
	}
	m.Own = appendLength(m.Own, -1, flexible) // no transactions
	if version >= 11 {
		m.Own = binary.BigEndian.AppendUint32(m.Own, uint32(p.PreferredReadReplica))
	}
	size := 0
	for _, b := range batches {
		size += len(b)
	}
	m.Own = appendLength(m.Own, size, flexible) // 0 and never -1: librdkafka can't read null
	for _, b := range batches {
		m.Add(b)
	}
	m.Own = appendNoTags(m.Own, flexible)
}

// appendLength appends that of an array, or of bytes; -1 = null. In flexible versions strings have it as well.
func appendLength(dst []byte, n int, flexible bool) []byte {
	if flexible {
		return binary.AppendUvarint(dst, uint64(n+1))
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

func appendNoTags(dst []byte, flexible bool) []byte {
	if flexible {
		return append(dst, 0)
	}
	return dst
}
