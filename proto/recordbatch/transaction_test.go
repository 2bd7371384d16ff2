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
		t.Errorf("got %+v and error %v, want a transactional batch", info, err)
	}
	if _, err := Check(b); !errors.Is(err, ErrMalformed) {
		t.Errorf("Check returned %v, want ErrMalformed", err)
	}
	if SetTransactional(b, false); !bytes.Equal(b, original) {
		t.Errorf("got %x after clearing the flag, want %x", b, original)
	}
	b = mustEncode(t, None, Record{})
	SetTransactional(b, true)
	if _, err := CheckStored(b); !errors.Is(err, ErrMalformed) {
		t.Errorf("without a producer ID: got %v, want ErrMalformed", err)
	}
}

func TestNewMarkerIsControlBatch(t *testing.T) {
	for markerType, commit := range []bool{false, true} {
		b := NewMarker(7, 3, commit, 1000)
		info, err := CheckStored(b)
		if err != nil || !info.Transactional || !info.Control || info.ProducerID != 7 || info.Epoch != 3 || info.MaxTimestamp != 1000 {
			t.Fatalf("got %+v and error %v", info, err)
		}
		if records, err := Decode(b); err != nil || len(records) != 1 || !bytes.Equal(records[0].Key, []byte{0, 0, 0, byte(markerType)}) {
			t.Errorf("got the records %+v and error %v, want one of type %d", records, err, markerType)
		}
	}
}
