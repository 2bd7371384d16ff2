package audit

import (
	"testing"

	"github.com/multiraftd/multiraftd/router/access"
)

func TestAuditDetailsQuoteAmbiguousText(t *testing.T) {
	got := NewAction(AlterTopic, ClusterTarget).WithDetail("a b", "c=d").WithDetail("e", "").WithDetail("f", 1).
		toAuditEvent(access.Caller{}, access.Done, nil).Details
	if want := `"a b"="c=d" e="" f=1`; got != want {
		t.Errorf("audit event details = %s, want %s", got, want)
	}
}
