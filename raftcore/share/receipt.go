package share

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// receiptFormat is the first byte, so the text starts with a letter and never looks like a
	// flag.
	receiptFormat   = 1
	receiptBytesMax = 200
	signatureBytes  = 12
)

// Receipt identifies one delivery of one record.
type Receipt struct {
	TopicID   uint64
	Partition uint32
	Offset    raftcore.Offset
	Ticket    Ticket
	// Recovery is the number of the cluster's latest disaster recovery, which can reuse offsets,
	// terms and Raft indexes.
	Recovery uint64
}

// Sign returns the receipt as URL-safe text. key is the secret of the subscription.
func (r Receipt) Sign(key []byte) string {
	t := r.Ticket
	body := appendUvarints(nil, receiptFormat, r.TopicID, uint64(r.Partition), uint64(r.Offset),
		t.Epoch, t.Term, t.Sequence, uint64(t.Index), r.Recovery)

	mac := hmac.New(sha256.New, key)
	mac.Write(body)
	return base64.RawURLEncoding.EncodeToString(mac.Sum(body)[:len(body)+signatureBytes])
}

// ParseReceipt decodes and verifies a receipt. keyOf returns the secret of the queue's subscription
// to a topic, or nil.
func ParseReceipt(text string, recovery uint64, keyOf func(topicID uint64) []byte) (Receipt, error) {
	if len(text) > receiptBytesMax {
		return Receipt{}, ErrReceiptForged
	}

	data, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(data) == 0 {
		return Receipt{}, ErrReceiptForged
	}

	d := decoder{rest: data[1:]}
	r := Receipt{
		TopicID:   d.uint64(),
		Partition: uint32(d.atMost(math.MaxUint32)),
		Offset:    d.offset(),
		Ticket:    Ticket{d.uint64(), d.uint64(), d.uint64(), raftcore.Index(d.uint64())},
		Recovery:  d.uint64(),
	}

	switch key := keyOf(r.TopicID); {
	case len(key) == 0 || !hmac.Equal([]byte(r.Sign(key)), []byte(text)):
		return Receipt{}, ErrReceiptForged
	case r.Recovery != recovery:
		return Receipt{}, ErrRecovered
	}
	return r, nil
}

// recentReceiptsMax bounds a recentReceipts at about 100 KiB.
const recentReceiptsMax = 1024

// recentReceipts holds the latest receipts that have made their records dead. The state forgets them
// when it merges or revives dead ranges, and a worker may accept in a cleanup after its failure.
type recentReceipts struct{ all []Receipt }

func (r *recentReceipts) add(used Receipt) {
	r.all = append(r.all[max(0, len(r.all)+1-recentReceiptsMax):], used)
}

func (r *recentReceipts) has(used Receipt) bool { return slices.Contains(r.all, used) }
