package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// RequiredOps exposes the ACL operations that each request requires, by resource kind, to external
// tests.
func RequiredOps() map[kmsg.Key]map[acl.Kind]acl.Operation {
	all := map[kmsg.Key]map[acl.Kind]acl.Operation{}
	for _, o := range supportedAPIs(new(listener)) {
		all[o.key] = map[acl.Kind]acl.Operation{}
		for _, kind := range []acl.Kind{acl.Topic, acl.Group, acl.Cluster, acl.TransactionalID} {
			if op := mandatoryACLOps(o).ForResourceKind(kind); op != 0 {
				all[o.key][kind] = op
			}
		}
	}
	return all
}
