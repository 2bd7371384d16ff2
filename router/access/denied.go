package access

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// DeniedError is the error for a request that is not authorized.
type DeniedError struct {
	Principal      string // the caller's principal
	Operation      acl.Operation
	Resource       acl.Resource // an empty name means any resource of the kind
	DenyingACL     *acl.Rule    // the ACL that denies the request; nil if no ACL matches
	ACLsMayBeStale bool         // the node's ACLs may be out of date
	// LoginInvalidated is set if the password changed or the user was deleted. The caller must log
	// in again.
	LoginInvalidated bool
}

func (d *DeniedError) Error() string {
	what := fmt.Sprintf("%s is not authorized to %s %s", d.Principal, d.Operation, d.Resource)
	switch {
	case d.LoginInvalidated:
		return fmt.Sprintf("the password of %s was changed or the user was deleted; log in again", d.Principal)
	case d.ACLsMayBeStale:
		return fmt.Sprintf("cannot check whether %s may %s %s: this node's ACLs may be out of date because the metadata leader has not confirmed them recently", d.Principal, d.Operation, d.Resource)
	case d.DenyingACL != nil:
		return fmt.Sprintf("%s: denied by the ACL \"%s\"", what, d.DenyingACL)
	case d.Principal == metadata.PrincipalOf(AnonymousUser):
		// Do not reword "who has not logged in": released clients match this text to add advice.
		return fmt.Sprintf("%s is not authorized to %s %s: no ACL allows this for a user who has not logged in", d.Principal, d.Operation, d.Resource)
	case d.Resource.Name == "":
		return fmt.Sprintf("%s is not authorized to %s any %s: no ACL allows it; to grant access, run: mrctl acl allow %s %s %s:NAME",
			d.Principal, d.Operation, d.Resource.Kind, shellQuote(d.Principal), d.Operation, d.Resource.Kind)
	}
	line := fmt.Sprintf("mrctl acl allow %s %s %s", shellQuote(d.Principal), d.Operation, shellQuote(d.Resource.String()))
	if d.Operation == acl.Describe && d.Resource.Kind == acl.Topic {
		line += " (an ACL that allows reading or writing the topic also allows describing it)"
	}
	return what + ": no ACL allows it; to grant access, run: " + line
}

// shellSafeWord matches words that need no quoting in any shell.
var shellSafeWord = regexp.MustCompile(`^[\w.:/-]+$`)

// shellQuote quotes a word for a suggested command, because names may contain shell metacharacters.
func shellQuote(word string) string {
	if shellSafeWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// IsDeniedByACL reports whether err is a denial by the ACLs, as opposed to one caused by possibly
// stale ACLs or an invalidated login.
func IsDeniedByACL(err error) bool {
	var d *DeniedError
	return errors.As(err, &d) && !d.ACLsMayBeStale && !d.LoginInvalidated
}
