package share

import (
	"errors"
	"testing"
)

var testReceipt = Receipt{TopicID: 1 << 60, Partition: 3, Offset: 99, Ticket: Ticket{1 << 41, 2, 3, 4}, Recovery: 1}

func testKey(uint64) []byte { return []byte("secret") }

func TestParseReceipt(t *testing.T) {
	text := testReceipt.Sign(testKey(0))
	if got, err := ParseReceipt(text, 1, testKey); got != testReceipt || err != nil {
		t.Errorf("ParseReceipt(%q) = %v, %v, want %v", text, got, err, testReceipt)
	}
	if _, err := ParseReceipt(text, 2, testKey); !errors.Is(err, ErrRecovered) {
		t.Errorf("ParseReceipt after a recovery = %v, want %v", err, ErrRecovered)
	}

	noKey := func(uint64) []byte { return nil }
	if _, err := ParseReceipt(testReceipt.Sign(nil), 1, noKey); !errors.Is(err, ErrReceiptForged) {
		t.Errorf("ParseReceipt without a subscription = %v, want %v", err, ErrReceiptForged)
	}
}

func FuzzParseReceipt(f *testing.F) {
	valid := testReceipt.Sign(testKey(0))
	f.Add(testReceipt.Sign([]byte("other")))
	for i := range valid {
		f.Add(valid[:i])
		f.Add(valid[:i] + "x" + valid[i+1:])
	}

	f.Fuzz(func(t *testing.T, text string) {
		if _, err := ParseReceipt(text, 1, testKey); (err == nil) != (text == valid) {
			t.Errorf("ParseReceipt(%q) = %v, but the only valid receipt is %q", text, err, valid)
		}
	})
}
