package access

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Denied is the refusal of what somebody may not do.
type Denied struct {
	Who       string // a principal
	Operation acl.Operation
	On        acl.Resource // without a name: any of the kind would do
	By        *acl.Rule    // nil = no rule allows it
	Unsure    bool         // the node may lack the latest rules
	Ended     bool         // the user has another password since, or is gone: who calls has to log in again
}

func (d *Denied) Error() string {
	what := fmt.Sprintf("%s is not authorized to %s %s", d.Who, d.Operation, d.On)
	switch {
	case d.Ended:
		return fmt.Sprintf("the password of %s was changed or the user was deleted; log in again", d.Who)
	case d.Unsure:
		return fmt.Sprintf("cannot check whether %s may %s %s: this node's ACLs may be out of date because the metadata leader has not confirmed them recently", d.Who, d.Operation, d.On)
	case d.By != nil:
		return fmt.Sprintf("%s: denied by the ACL \"%s\"", what, d.By)
	case d.Who == metadata.PrincipalOf(Nobody):
		// Clients, including released ones, match "who has not logged in" to add advice.
		return fmt.Sprintf("%s is not authorized to %s %s: no ACL allows this for a user who has not logged in", d.Who, d.Operation, d.On)
	case d.On.Name == "":
		return fmt.Sprintf("%s is not authorized to %s any %s: no ACL allows it; to grant access, run: mrctl acl allow %s %s %s:NAME",
			d.Who, d.Operation, d.On.Kind, quoted(d.Who), d.Operation, d.On.Kind)
	}
	line := fmt.Sprintf("mrctl acl allow %s %s %s", quoted(d.Who), d.Operation, quoted(d.On.String()))
	if d.Operation == acl.Describe && d.On.Kind == acl.Topic {
		line += " (an ACL that allows reading or writing the topic also allows describing it)"
	}
	return what + ": no ACL allows it; to grant access, run: " + line
}

// bareWord needs no quotes in any shell.
var bareWord = regexp.MustCompile(`^[\w.:/-]+$`)

// quoted is a word of a line to type: names may hold what shells have a meaning for.
func quoted(word string) string {
	if bareWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// Final says whether a refusal is one by the rules, and not because the node knows too little, or the caller has to log in again.
func Final(err error) bool {
	var d *Denied
	return errors.As(err, &d) && !d.Unsure && !d.Ended
}
