package access

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func (c *testMetadata) finalize() {
	c.t.Helper()
	raise := &metav1.RaiseVersion{Version: uint32(raftcore.Version11)}
	c.applyCommand(&metav1.Command{Command: &metav1.Command_RaiseVersion{RaiseVersion: raise}})
}

func certificateHolder(t *testing.T, subject string) Caller {
	name, ok := acl.ParseDistinguishedName(subject)
	if !ok {
		t.Fatalf("ParseDistinguishedName(%q) failed", subject)
	}
	return Caller{User: name.CommonName(), Certificate: name}
}

func TestAdminCertificateNeedsCommonName(t *testing.T) {
	m := newTestMetadata(t)
	m.finalize()
	for subject, want := range map[string]bool{"CN=root,O=Shop": true, "O=Shop": false} { // order does not matter
		gate := NewGate(Config{Meta: m.machine.State, Admins: []string{"User:" + subject}})
		if got := gate.IsAdmin(certificateHolder(t, subject)); got != want {
			t.Errorf("IsAdmin(%s) = %t, want %t", subject, got, want)
		}
	}
}
