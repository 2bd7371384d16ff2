package backup

import (
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestWarningBeforeResponseLimit(t *testing.T) {
	group := &multiraftv1.ConsumerGroupSummary{Group: strings.Repeat("g", consumerGroupNameBytesMax)}
	for percent, want := range map[int]string{
		79: "",
		81: "groups fill 81% of the 80 MiB limit on a response, beyond which backups fail; delete some",
	} {
		n := responseBytesMax / 100 * percent / consumerGroupNameBytesMax
		b := &backupRun{}
		groups := slices.Repeat([]*multiraftv1.ConsumerGroupSummary{group}, n)
		warnIfResponseNearLimit(b, groups, "groups", "delete some")
		if got := strings.Join(b.result.Notes, "\n"); got != want {
			t.Errorf("warnIfResponseNearLimit(%d groups) warned %q, want %q", n, got, want)
		}
	}
}
