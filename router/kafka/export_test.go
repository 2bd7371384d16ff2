package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Needs is what each request takes, by the kind of resource, for tests from outside.
func Needs() map[kmsg.Key]map[acl.Kind]acl.Operation {
	all := map[kmsg.Key]map[acl.Kind]acl.Operation{}
	for _, o := range offers(new(listener)) {
		all[o.key] = map[acl.Kind]acl.Operation{}
		for _, kind := range []acl.Kind{acl.Topic, acl.Group, acl.Cluster} {
			if op := o.need.on(kind); op != 0 {
				all[o.key][kind] = op
			}
		}
	}
	return all
}
