package mirror

import (
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const userPrefix = "User:"

// passwordUserOf returns the name in a principal that may belong to a user with a password.
func passwordUserOf(principal string) (user string, ok bool) {
	user, isUser := strings.CutPrefix(principal, userPrefix)
	_, isCertificate := acl.ParseDistinguishedName(user)
	return user, isUser && !isCertificate && principal != acl.AnyPrincipal && principal != acl.AnonymousPrincipal
}
