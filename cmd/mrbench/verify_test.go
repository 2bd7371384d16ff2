package main

import (
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

// makeStoredRecords returns the records that two clients would have stored in one partition.
func makeStoredRecords(p *load.Payload, recordsPerClient uint64) (records []client.Record) {
	for seq := range recordsPerClient {
		for id := range 2 {
			v := p.NewValueBuffer()
			p.FillValue(v, id, seq)
			records = append(records, client.Record{Value: v, Offset: int64(len(records))})
		}
	}
	return records
}

func verifyRecords(p *load.Payload, records []client.Record, failedSequences load.SequenceRanges) *verifyResult {
	c := newRecordChecker(p, 2, 1)
	if err := c.consume(0, records); err != nil {
		panic(err)
	}
	return c.finishVerification([]load.ClientOutcome{
		{ClientID: 0, AppendedRecords: 100},
		{ClientID: 1, AppendedRecords: 100, FailedSequences: failedSequences},
	})
}

func TestVerifyPassesWhenAllRecordsStored(t *testing.T) {
	p := load.NewPayload(1, 40)
	v := verifyRecords(p, makeStoredRecords(p, 100), nil)
	if v.failed() || v.AckedRecords != 200 || v.FirstProblem != "" {
		t.Errorf("verifyRecords(all stored) = %+v, want 200 acknowledged records and no problems", v)
	}
}

func TestVerifyCountsEachKindOfError(t *testing.T) {
	p := load.NewPayload(1, 40)
	flip := func(at int) func([]client.Record) []client.Record {
		return func(rs []client.Record) []client.Record {
			rs[8].Value[at] ^= 1
			return rs
		}
	}

	other := func(run uint32, id int, seq uint64, size int) func([]client.Record) []client.Record {
		return func(rs []client.Record) []client.Record {
			v := make([]byte, size)
			copy(v, p.NewValueBuffer())
			load.NewPayload(run, size).FillValue(v, id, seq)
			return append(rs, client.Record{Value: v})
		}
	}

	for name, c := range map[string]struct {
		damage func([]client.Record) []client.Record
		want   verifyResult
	}{
		"a lost record": {func(rs []client.Record) []client.Record { return append(rs[:8:8], rs[9:]...) },
			verifyResult{MissingRecords: 1}},
		"a lost end": {func(rs []client.Record) []client.Record { return rs[:150] },
			verifyResult{MissingRecords: 50}},
		"nothing": {func([]client.Record) []client.Record { return nil }, verifyResult{MissingRecords: 200}},
		"a repeated end": {func(rs []client.Record) []client.Record { return append(rs, rs[198]) },
			verifyResult{DuplicatedRecords: 1}},
		"a repeated middle": {func(rs []client.Record) []client.Record { return append(rs, rs[8]) },
			verifyResult{DuplicatedRecords: 1, ReorderedRecords: 1}},
		"an exchange": {func(rs []client.Record) []client.Record {
			rs[4], rs[6] = rs[6], rs[4]
			return rs
		}, verifyResult{ReorderedRecords: 1}},
		"a bit of the name":  {flip(9), verifyResult{MissingRecords: 1, ModifiedRecords: 1}},
		"a bit of the value": {flip(39), verifyResult{MissingRecords: 1, ModifiedRecords: 1}},
		"a bit of the run":   {flip(0), verifyResult{MissingRecords: 1, RecordsFromOtherProducers: 1}},
		"a shorter value": {func(rs []client.Record) []client.Record {
			rs[8].Value = rs[8].Value[:39]
			return rs
		}, verifyResult{MissingRecords: 1, ModifiedRecords: 1}},
		"a key": {func(rs []client.Record) []client.Record {
			rs[8].Key = []byte("k")
			return rs
		}, verifyResult{MissingRecords: 1, ModifiedRecords: 1}},
		"a record beyond the last": {other(1, 0, 100, 40), verifyResult{ModifiedRecords: 1}},
		"a client that is none":    {other(1, 2, 0, 40), verifyResult{ModifiedRecords: 1}},
		"another run's record":     {other(2, 0, 0, 40), verifyResult{RecordsFromOtherProducers: 1}},
		"another program's record": {
			func(rs []client.Record) []client.Record { return append(rs, client.Record{Value: []byte("x")}) },
			verifyResult{RecordsFromOtherProducers: 1},
		},
	} {
		v := verifyRecords(p, c.damage(makeStoredRecords(p, 100)), nil)
		c.want.AckedRecords = 200
		c.want.FirstProblem = v.FirstProblem
		if *v != c.want {
			t.Errorf("verifyRecords(%s) = %+v, want %+v", name, *v, c.want)
		}
		if v.failed() != (v.FirstProblem != "") {
			t.Errorf("verifyRecords(%s) = failed %v, FirstProblem %q, want FirstProblem set exactly on failure",
				name, v.failed(), v.FirstProblem)
		}
	}
}

func TestCheckerAllowsUnacknowledgedRecords(t *testing.T) {
	p := load.NewPayload(1, 16)
	refused := load.SequenceRanges{{From: 98, To: 100}}

	// Each of the two clients appends 100 records. Client 1 saw its records 98 and 99 fail. Record
	// 98 was stored anyway, and the slice leaves out record 99.
	v := verifyRecords(p, makeStoredRecords(p, 100)[:199], refused)
	if v.failed() || v.AckedRecords != 198 || v.FailedButStoredRecords != 1 {
		t.Errorf("verifyRecords() with 2 failed appends = %+v, want success, 198 acknowledged and 1 failed but stored",
			v)
	}
}

func TestVerifyAllowsGapsOfCompactedTopic(t *testing.T) {
	for _, isCompacted := range []bool{false, true} {
		j := &benchJob{topic: &topicInfo{offsetRangeByPartition: []offsetRange{{0, 10}}, isCompacted: isCompacted}}
		read := &countingSink{}
		read.records.Store(3)
		if err := j.verifyConsumedRecordCount(read, false); (err == nil) != isCompacted {
			t.Errorf("verifyConsumedRecordCount(3 records in 10 offsets, compacted %v) = %v, "+
				"want nil exactly when compacted", isCompacted, err)
		}
	}
}
