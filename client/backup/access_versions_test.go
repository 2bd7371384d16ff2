package backup

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// A backup needs the new format and cluster version only if the backed-up cluster applied a new principal.
func TestNewPrincipalsNeedVersion11(t *testing.T) {
	for _, test := range []struct {
		version   uint32
		principal string
		memberOf  []string
		want      bool
	}{
		{11, "User:ada", nil, false},
		{11, "User:ada", []string{"payments"}, true},
		{11, "Group:payments", nil, true},
		{11, "User:CN=eve", nil, true},
		{10, "User:CN=eve", nil, false},
	} {
		a := accessFromProto(&multiraftv1.ListUsersResponse{
			Version: test.version, Users: []*multiraftv1.UserSummary{{Name: "ada", Groups: test.memberOf}},
		}, []*multiraftv1.AccessRule{{Principal: test.principal, Deny: true}})

		for _, m := range []Manifest{{Access: a}, {Points: []Point{{Access: a}, {}}}} {
			if got := m.accessNeedsIndex(); got != test.want {
				t.Errorf("accessNeedsIndex(%+v) = %t, want %t", test, got, test.want)
			}
		}
		if err := a.checkSupported(10); errors.Is(err, client.UpgradeIncomplete) != test.want {
			t.Errorf("checkSupported(%+v) at version 10 = %v, want UpgradeIncomplete: %t", test, err, test.want)
		}
		if err := a.checkSupported(11); err != nil {
			t.Errorf("checkSupported(%+v) at version 11 = %v, want no error", test, err)
		}
	}
}
