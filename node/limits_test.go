package node

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestLimitsDocMatchesCode(t *testing.T) {
	page, err := os.ReadFile("../docs/limits.md")
	if err != nil {
		t.Fatal(err)
	}

	for what, want := range map[string]string{
		"Topic name length":      fmt.Sprintf("%d characters", metadata.TopicNameBytesMax),
		"Partitions per topic":   formatThousands(metadata.PartitionsMax),
		"Partitions per cluster": formatThousands(metadata.ClusterPartitionsMax),
		"Replication factor":     fmt.Sprint(metadata.ReplicasMax),
		"Users per cluster":      formatThousands(metadata.UsersMax),
		"ACLs per cluster":       formatThousands(metadata.RulesMax),
		"Record size (key, value and headers)": fmt.Sprintf(
			"%d MiB | `--record-bytes-max` can raise the limit to %d MiB.",
			recordBytesMaxDefault>>20, configurableRecordBytesMax>>20),
		"Batch size (one `Append` item)":             fmt.Sprintf("%d MiB", appendBytesMax>>20),
		"Idempotent producers tracked per partition": "about 1 million, for 7 days",
	} {
		if !strings.Contains(string(page), "\n| "+what+" | "+want+" |") {
			t.Errorf("docs/limits.md does not list %q for %q", want, what)
		}
	}

	if want := "up to " + formatThousands(metadata.NodesMax) + " in all"; !strings.Contains(string(page), want) {
		t.Errorf("docs/limits.md does not have %q for the nodes", want)
	}
}

// formatThousands formats a number from 1,000 to 999,999 with a comma.
func formatThousands(n int) string { return fmt.Sprintf("%d,%03d", n/1000, n%1000) }
