package access

import "github.com/multiraftd/multiraftd/raftcore/acl"

// Decision is what became of what somebody wanted.
type Decision string

// The decisions.
const (
	Allowed Decision = "allowed" // it was begun; whether it succeeded is told to who asked
	Refused Decision = "refused"
	Done    Decision = "done"
)

// Event is something that an auditor wants to know. It has neither secrets nor what records contain.
type Event struct {
	Who      Caller
	Act      string
	Decision Decision
	Why      error // of a refusal
}

// administrative says whether an operation is one on the cluster, rather than one with records.
func administrative(op acl.Operation) bool {
	switch op {
	case acl.Create, acl.Delete, acl.Alter, acl.AlterConfigs, acl.ClusterAction:
		return true
	default:
		return false
	}
}

// Note tells who listens of something that the Gate did not decide itself, such as a log-in that has failed.
func (g *Gate) Note(e Event) {
	if g != nil && g.cfg.Noted != nil {
		g.cfg.Noted(e)
	}
}
