package recordbatch

import (
	"bytes"
	"errors"
	"testing"
)

func TestSetTransactionalKeepsBatchValid(t *testing.T) {
	original := mustEncode(t, Producer{1, 0, 0}, Record{Value: []byte("a")})
	b := bytes.Clone(original)
	SetTransactional(b, true)
	if info, err := CheckStored(b); err != nil || !info.Transactional || info.Control {
		t.Errorf("CheckStored() after SetTransactional(true) = %+v, %v, want a transactional data batch", info, err)
	}
	if _, err := Check(b); !errors.Is(err, ErrMalformed) {
		t.Errorf("Check(transactional batch) = %v, want ErrMalformed", err)
	}

	SetTransactional(b, false)
	if !bytes.Equal(b, original) {
		t.Errorf("batch after SetTransactional(false) = %x, want %x", b, original)
	}

	b = mustEncode(t, None, Record{})
	SetTransactional(b, true)
	if _, err := CheckStored(b); !errors.Is(err, ErrMalformed) {
		t.Errorf("CheckStored(transactional batch without a producer ID) = %v, want ErrMalformed", err)
	}
}

func TestNewMarkerIsControlBatch(t *testing.T) {
	for markerType, commit := range []bool{false, true} {
		b := NewMarker(7, 3, commit, 1000)
		info, err := CheckStored(b)
		if err != nil || !info.Transactional || !info.Control || info.ProducerID != 7 || info.Epoch != 3 ||
			info.MaxTimestamp != 1000 {
			t.Fatalf("CheckStored(NewMarker()) = %+v, %v, want a transactional control batch with producer 7, "+
				"epoch 3, timestamp 1000", info, err)
		}

		if records, err := Decode(b); err != nil || len(records) != 1 ||
			!bytes.Equal(records[0].Key, []byte{0, 0, 0, byte(markerType)}) {
			t.Errorf("Decode(NewMarker()) = %+v, %v, want one control record of type %d", records, err, markerType)
		}
	}
}
