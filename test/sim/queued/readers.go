package queued

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

var (
	jobsTopic       = acl.Resource{Kind: acl.Topic, Name: "jobs"}
	deadLetterTopic = acl.Resource{Kind: acl.Topic, Name: "dead-letters"}

	// Only the wildcards match the last user and the last host.
	rulePrincipals, users = []string{"User:a", "User:b", acl.AnyPrincipal}, []string{"User:a", "User:b", "User:c"}
	ruleHosts, hosts      = []string{"192.0.2.1", acl.AnyHost, acl.AnyHost}, []string{"192.0.2.1", "192.0.2.2"}
)

// changeReadersLoop replaces the ACLs at random, and removes them for the drain.
func (w *Workload) changeReadersLoop() {
	w.readers = acl.New(nil)
	if w.isDraining {
		return
	}

	for range w.rnd.IntN(8) {
		w.readers = w.readers.With(acl.Rule{
			Principal: rulePrincipals[w.rnd.IntN(len(rulePrincipals))],
			Host:      ruleHosts[w.rnd.IntN(len(ruleHosts))],
			Operation: []acl.Operation{acl.Read, acl.All, acl.Write}[w.rnd.IntN(3)],
			Pattern:   acl.Pattern{Resource: []acl.Resource{jobsTopic, jobsTopic, deadLetterTopic}[w.rnd.IntN(3)]},
			Deny:      w.rnd.IntN(4) == 0,
		})
	}
	w.afterUpTo(500*time.Millisecond, w.changeReadersLoop)
}

func (r replica) withholdsDeadLetters() bool {
	g, _ := r.node.Metadata().ShareGroup(r.queue)
	return g.MustCheckDeadLetterReaders(r.Topic.GetTopicId()) && r.readers.MayOnlyRead(deadLetterTopic, jobsTopic, nil)
}

// checkReaders runs when the dead letters of a partition may be written.
func (r replica) checkReaders() {
	for _, user := range users {
		for _, host := range hosts {
			mayRead := func(topic acl.Resource) bool {
				return r.readers.Decide(acl.Caller{Principal: user, Host: host}, acl.Read, topic).Allowed
			}
			if r.unapproved[r.subscription.ID] && mayRead(deadLetterTopic) && !mayRead(jobsTopic) {
				r.failf("dead letters expose a topic", "to %s at %s, with the ACLs %v", user, host, r.readers.List())
			}
		}
	}
}
