package metadata

import (
	"maps"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// ClusterDefaults returns the cluster-wide defaults that are set, by name. As with topic settings,
// the state machine stores them as text, and the proposer validates them.
func (s *State) ClusterDefaults() map[string]string { return s.clusterSettings.GetDefaults() }

// MergeClusterDefaults returns a copy of defaults with changes applied. A change without a value
// deletes the default.
func MergeClusterDefaults(defaults map[string]string, changes []*metav1.TopicSetting) map[string]string {
	next := map[string]string{}
	maps.Copy(next, defaults)

	for _, c := range changes {
		if c.Value == nil {
			delete(next, c.GetName())
		} else {
			next[c.GetName()] = c.GetValue()
		}
	}
	return next
}
