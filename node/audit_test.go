package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

func TestAuditLogEscapesAndTruncatesNames(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit.log")
	a, err := openAuditLog(file, new(Config).withDefaults().Logger)
	must(t, err)
	const name = "é\"}\n\r\u0085\u2028\u202e\x7f\x1b\U000e0001{\"decision\":\"done\"}"
	a.record(access.Event{
		Who:      access.Caller{User: name},
		Act:      name,
		Decision: access.Failed,
		Why:      errors.New(name),
		Target:   name,
		Details:  name,
	})

	a.record(access.Event{Target: "a" + strings.Repeat("é", auditFieldBytesMax)})
	a.close()
	lines := awaitAuditLines(t, file, 2)
	if l := lines[0]; len(lines) != 2 || l.Target != name || l.Reason != name || l.Decision != access.Failed {
		t.Errorf("audit log = %+v, want 2 lines, the first a failure with target and reason %q", lines, name)
	}
	if want := "a" + strings.Repeat("é", auditFieldBytesMax/2-1) + "..."; lines[1].Target != want {
		t.Errorf("long target was logged as %q, want %q", lines[1].Target, want)
	}

	text, err := os.ReadFile(file)
	must(t, err)
	if strings.ContainsFunc(string(text), func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }) {
		t.Errorf("audit log = %q, want all unprintable characters escaped", text)
	}
}

func TestAuditLogNamesCertificate(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "audit.log")
	a, err := openAuditLog(file, new(Config).withDefaults().Logger)
	must(t, err)

	name, _ := acl.ParseDistinguishedName(`ou=ops, 2.5.4.10=Shop\, Inc.`)
	a.record(access.Event{Who: access.Caller{Certificate: name}})
	a.close()

	const want = `OU=ops,O="Shop, Inc."`
	if got := awaitAuditLines(t, file, 1)[0].Certificate; got != want {
		t.Errorf("audit line has the certificate %q, want %q", got, want)
	}
}

func TestAuditQueueReservesSpaceForAdminActions(t *testing.T) {
	t.Parallel()
	// Start with a half-full queue that nothing drains. The remaining half is reserved for
	// administrative changes, so the Refused and Failed events must be dropped.
	a := &auditLog{queuedText: make([]byte, auditQueueBytesMax/2)}
	for _, d := range []access.Decision{access.Refused, access.Failed, access.Done, access.Unknown} {
		a.record(access.Event{Decision: d})
	}

	queued := string(a.queuedText[auditQueueBytesMax/2:])
	if a.droppedLines.Load() != 2 || !strings.Contains(queued, `"done"`) || !strings.Contains(queued, `"unknown"`) {
		t.Errorf(
			`half-full audit queue dropped %d lines and queued %s, want 2 dropped, and "done" and "unknown" queued`,
			a.droppedLines.Load(), queued)
	}
}
