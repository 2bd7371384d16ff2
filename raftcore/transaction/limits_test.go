package transaction

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestLimitsMatchDocs(t *testing.T) {
	page := string(must(os.ReadFile("../../docs/limits.md")))
	l := Limits{}.withDefaults()
	for _, want := range []string{
		fmt.Sprintf("| Transactional ID length | %d bytes |", IDBytesMax),
		fmt.Sprintf("| Transaction timeout | %d hour |", l.TimeoutMillis/3600_000),
		fmt.Sprintf("| Transactional IDs per coordinator | %d |", l.IDs),
		fmt.Sprintf("| Open transactions per coordinator | %d |", l.Open),
		fmt.Sprintf("| Partitions per transaction | %d |", l.Participants),
		fmt.Sprintf("A transactional ID expires after %d days", l.IDIdleMillis/(24*3600_000)),
	} {
		if !strings.Contains(page, want) {
			t.Errorf("docs/limits.md lacks %q", want)
		}
	}
}
