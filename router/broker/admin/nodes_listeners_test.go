package admin

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// Health prints the names in a shell command.
func TestRegistrationValidatesListeners(t *testing.T) {
	for _, tc := range []struct {
		names        []string
		requiresAuth []bool
		isValid      bool
	}{
		{nil, nil, true},
		{[]string{"", "external"}, []bool{false, true}, true},
		{[]string{"a", "b;c"}, nil, false},
		{[]string{"a", "b", "c"}, nil, false},
		{nil, make([]bool, 3), false},
	} {
		err := validateNodeRegistration(&metav1.Node{
			NodeId: 1, StoreId: "a", StartNumber: 1, ClientAddr: "a:1", PeerAddr: "a:2",
			KafkaAddrs:                []string{"a:3", "a:4"},
			KafkaListenerNames:        tc.names,
			KafkaListenerRequiresAuth: tc.requiresAuth,
		}, nil)
		if (err == nil) != tc.isValid {
			t.Errorf("validateNodeRegistration(%q, %v) = %v, want valid: %t",
				tc.names, tc.requiresAuth, err, tc.isValid)
		}
	}
}
