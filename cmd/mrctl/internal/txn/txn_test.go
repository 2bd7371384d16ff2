package txn

import (
	"encoding/json"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestTxnDescriptionAsJSONAndText(t *testing.T) {
	d := transactionDescription{
		newTransactionSummary(&multiraftv1.TransactionSummary{
			TransactionalId: "a\nb",
			State:           "Ongoing",
			ProducerId:      7,
			ProducerEpoch:   2,
			TimeoutMs:       60_000,
			StartMs:         new(int64(5)),
			Coordinator:     3,
		}),
		[]topicPartitions{{"t", []uint32{0, 4}}},
		true,
	}

	const want = `{"transactional_id":"a\nb","state":"Ongoing","producer_id":7,"producer_epoch":2,"timeout_ms":60000,"start_ms":5,"coordinator":3,"topics":[{"topic":"t","partitions":[0,4]}],"has_offsets":true}`
	if got, err := json.Marshal(d); err != nil || string(got) != want {
		t.Errorf("Marshal(transaction description) = %s, %v, want %s", got, err, want)
	}

	var text strings.Builder
	d.writeText(&text)
	if !strings.Contains(text.String(), `a\nb`) || !strings.HasSuffix(text.String(), "t\t[0 4]\n") {
		t.Errorf("writeText() wrote %q, want the ID's newline escaped and a last row with topic t, partitions [0 4]",
			&text)
	}
}
