package metadata

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func TestValidateRuleNamesTheOperation(t *testing.T) {
	err := ValidateRule(&metav1.Rule{Principal: "User:a", Kind: uint32(acl.Group), Operation: uint32(acl.Write),
		Name: "g"})
	if err == nil || !strings.Contains(err.Error(), "operation write does not apply to resource type group") {
		t.Errorf("ValidateRule(write on a group) = %v, want an error that names both", err)
	}
}
