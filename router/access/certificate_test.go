package access

import (
	"testing"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func certificateHolder(t *testing.T, subject string) Caller {
	name, ok := acl.ParseDistinguishedName(subject)
	if !ok {
		t.Fatalf("ParseDistinguishedName(%q) failed", subject)
	}
	return Caller{User: name.CommonName(), Certificate: name}
}

func TestAdminCertificateNeedsCommonName(t *testing.T) {
	m := newTestMetadata(t)
	for subject, want := range map[string]bool{"CN=root,O=Shop": true, "O=Shop": false} { // order does not matter
		gate := NewAuthorizer(Config{Meta: m.machine.State, Admins: []string{"User:" + subject}})
		if got := gate.IsAdmin(certificateHolder(t, subject)); got != want {
			t.Errorf("IsAdmin(%s) = %t, want %t", subject, got, want)
		}
	}
}

func TestQuotaAppliesToDistinguishedName(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("cn=eve, O=Shop", 1000, 0), userWithQuota("eve", 2000, 0))
	wantRate := func(subject, clientID, wantUser string, want float64) {
		t.Helper()
		caller := certificateHolder(t, subject)
		caller.ClientID = clientID
		if key, rate := m.callerRate(ContextWithCaller(t.Context(), caller), Appends); rate != want ||
			key.User != wantUser {
			t.Errorf("callerRate(%s, %q) = %v of %q, want %v of %q", subject, clientID, rate, key.User, want, wantUser)
		}
	}

	m.applyAccessChange(&metav1.ChangeAccess{ClientQuotas: []*metav1.ClientQuota{
		{User: new("eve"), ClientId: new("export"), ProducerByteRate: 3000},
		{User: new("CN=eve,O=Lab"), ClientId: new("export"), ProducerByteRate: 4000},
	}})
	wantRate("CN=eve,O=Shop", "", "cn=eve, O=Shop", 1000)
	wantRate("CN=eve,O=Shop", "export", "eve", 3000)
	wantRate("CN=eve,O=Lab", "", "eve", 2000)
	wantRate("CN=eve,O=Lab", "export", "CN=eve,O=Lab", 4000)

	ctx := ContextWithCaller(t.Context(), certificateHolder(t, "CN=eve,O=Shop"))
	m.wantThrottleDelay(ctx, 1200, 0)
	m.wantThrottleDelay(ctx, 1, time.Second)
}
