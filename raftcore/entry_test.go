package raftcore

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"
)

func sampleEntries() []Entry {
	return []Entry{
		{
			Origin:   Origin{3, 7},
			FirstSeq: 100,
			Time:     1_700_000_000_000,
			Payloads: [][]byte{[]byte("one"), {}, []byte("three")},
		},
		{Origin: Origin{math.MaxUint64, math.MaxUint64}, FirstSeq: math.MaxUint64, Time: -1, Payloads: [][]byte{{0}}},
		{Payloads: [][]byte{}},
		{Origin: Origin{1, 1}, Version: Version3, Payloads: [][]byte{[]byte("one")}},
	}
}

func TestEntryRoundTrip(t *testing.T) {
	for _, want := range sampleEntries() {
		data := want.AppendTo([]byte("before"))[len("before"):]
		got, err := DecodeEntry(data)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("DecodeEntry(encoded entry) = %+v, %v, want %+v", got, err, want)
		}

		size := 0
		for _, p := range want.Payloads {
			size += len(p)
		}

		if over := len(data) - size; over > EntryOverheadBytesMax(len(want.Payloads)) {
			t.Errorf("entry encoding overhead = %d bytes, want at most %d",
				over, EntryOverheadBytesMax(len(want.Payloads)))
		}
	}
}

func TestDecodeEntryLimitsPayloadCapacity(t *testing.T) {
	e := sampleEntries()[0]
	got, err := DecodeEntry(e.AppendTo(nil))
	if err != nil {
		t.Fatal(err)
	}

	_ = append(got.Payloads[0], "overwritten"...) // must not overwrite the following payloads
	if string(got.Payloads[2]) != "three" {
		t.Errorf("payload 2 after appending to payload 0 = %q, want \"three\"", got.Payloads[2])
	}
}

func TestDecodeEntryRejectsCorruptData(t *testing.T) {
	e := sampleEntries()[0]
	whole := e.AppendTo(nil)
	for n := range whole {
		if _, err := DecodeEntry(whole[:n]); !errors.Is(err, ErrUndecodableEntry) {
			t.Errorf("DecodeEntry(first %d bytes) = %v, want ErrUndecodableEntry", n, err)
		}
	}

	for name, data := range map[string][]byte{
		"encoding 0":            append([]byte{0}, whole[1:]...),
		"encoding 3":            append([]byte{3}, whole[1:]...),
		"text":                  []byte("entry 3 of term 2"),
		"an earlier version":    append([]byte{entryEncodingVersioned, byte(Version2)}, whole[1:]...),
		"something behind":      append(bytes.Clone(whole), 0),
		"more payloads claimed": {entryEncodingLegacy, 1, 1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f},
		"a payload too long": {entryEncodingLegacy, 1, 1, 1, 1, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff,
			0xff, 0xff, 0x01},
		"a number in two bytes": append([]byte{entryEncodingLegacy, 0x83, 0}, whole[2:]...),
		"an endless number":     bytes.Repeat([]byte{entryEncodingLegacy, 0xff}, 20),
	} {
		if _, err := DecodeEntry(data); !errors.Is(err, ErrUndecodableEntry) {
			t.Errorf("%s: DecodeEntry() = %v, want ErrUndecodableEntry", name, err)
		}
	}
}

func TestDecodeEntryReportsNewerVersion(t *testing.T) {
	whole := sampleEntries()[3].AppendTo(nil)
	later := bytes.Clone(whole)
	later[1] = byte(LatestSupportedVersion) + 1
	var newer *NewerVersionError

	_, err := DecodeEntry(later)
	if !errors.As(err, &newer) || newer.RequiredVersion != LatestSupportedVersion+1 ||
		errors.Is(err, ErrUndecodableEntry) {
		t.Errorf("DecodeEntry(version %d) = %v, want only a NewerVersionError for that version",
			LatestSupportedVersion+1, err)
	}

	if v := EntryClusterVersion(later); v != Version2 {
		t.Errorf("EntryClusterVersion(entry of an unsupported version) = %d, want %d", v, Version2)
	}
	if v := EntryClusterVersion(whole); v != Version3 {
		t.Errorf("EntryClusterVersion(versioned entry) = %d, want %d", v, Version3)
	}
}

func TestLogHashDependsOnAllInputs(t *testing.T) {
	at := Position{5, 2}
	seen := map[uint64]string{}
	for name, hash := range map[string]uint64{
		"base":          AddEntryToLogHash(1, at, 0, []byte("x")),
		"other hash":    AddEntryToLogHash(2, at, 0, []byte("x")),
		"other index":   AddEntryToLogHash(1, Position{6, 2}, 0, []byte("x")),
		"other term":    AddEntryToLogHash(1, Position{5, 3}, 0, []byte("x")),
		"other kind":    AddEntryToLogHash(1, at, 2, []byte("x")),
		"other content": AddEntryToLogHash(1, at, 0, []byte("y")),
		"no content":    AddEntryToLogHash(1, at, 0, nil),
	} {
		if other, twice := seen[hash]; twice {
			t.Errorf("AddEntryToLogHash() is equal for cases %q and %q, want different hashes", name, other)
		}
		seen[hash] = name
	}

	// The hash is persisted, so changing this value changes the storage format.
	if got := AddEntryToLogHash(1, at, 0, []byte("x")); got != 0x202142337fd45c9e {
		t.Errorf("AddEntryToLogHash() = %#x, want 0x202142337fd45c9e (part of the storage format)", got)
	}
}

func TestApplyStatusStringIsNeverEmpty(t *testing.T) {
	for v := Accepted; v <= Refused; v++ {
		if v.String() == "" {
			t.Errorf("String() of apply status %d is empty, want a name", v)
		}
	}
}
