package mirror

import (
	"errors"
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const userPrefix = "User:"

var distinguishedName = regexp.MustCompile(`(?i)^User: *(OU?|L|ST|C|DC|UID|STREET)=|[:,+] *CN=`)

// passwordUserOf returns the name in a principal that may belong to a user with a password.
func passwordUserOf(principal string) (user string, ok bool) {
	user, isUser := strings.CutPrefix(principal, userPrefix)
	_, isCertificate := acl.ParseDistinguishedName(user)
	return user, isUser && !isCertificate && principal != acl.AnyPrincipal && principal != acl.AnonymousPrincipal
}

// checkDistinguishedName rejects a principal that looks like the distinguished name of a certificate,
// but that this cluster cannot parse. An ACL for it would match no client.
func checkDistinguishedName(principal string) error {
	if !strings.HasPrefix(principal, userPrefix) || !distinguishedName.MatchString(principal) {
		return nil
	}
	if _, ok := acl.DistinguishedNameOf(principal); !ok {
		return errors.New("the distinguished name is not in the form of RFC 2253, or has an unknown attribute")
	}
	return nil
}
