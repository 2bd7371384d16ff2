package clusters

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Everything describes the parts of a selection that stand for all that the source has. The source
// omits from its listings what the user may not describe, so a copy would miss that without an error.
type Everything struct {
	// Topics holds the topic filters that have no Include.
	Topics []Filter
	Groups bool
}

// EverythingIn returns the parts of a selection for which the operator has named no pattern.
func EverythingIn(topics, groups []Filter) Everything {
	return Everything{
		Topics: slices.DeleteFunc(slices.Clone(topics), Filter.isExplicit),
		Groups: slices.ContainsFunc(groups, func(f Filter) bool { return !f.isExplicit() }),
	}
}

func (f Filter) isExplicit() bool { return len(f.Include) > 0 }

// flags returns the flags that would make the selection explicit.
func (e Everything) flags() (flags []string) {
	if len(e.Topics) > 0 {
		flags = append(flags, "--topic")
	}
	if e.Groups {
		flags = append(flags, "--group")
	}
	return flags
}

// checkNothingHidden returns an obstacle if a source that enforces ACLs can hide a part of e.
//
// Consumer groups need no lookup. A user who may list the ACLs may describe the cluster, and the source
// lists all consumer groups to such a user.
func (c *Pair) checkNothingHidden(
	ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse, p source.Protection,
	e Everything,
) error {
	if p.Refusal != nil && len(e.flags()) > 0 {
		remedy := "give mrctl mirror run an explicit selection with " + strings.Join(e.flags(), " and ")
		if !errors.Is(p.Refusal, source.ErrNotOffered) {
			remedy = "at the source, allow the user to Describe the cluster, or " + remedy
		}
		return &copyplan.Obstacle{
			Kind: copyplan.Selection,
			Problem: fmt.Sprintf("the source may hide topics and consumer groups from the user, and its ACLs cannot "+
				"be read to rule that out: %v", p.Refusal),
			Remedy: remedy,
		}
	}
	if len(e.Topics) == 0 {
		return nil
	}

	hidden, err := c.findHiddenTopics(ctx, meta, p.ACLs, e.Topics)
	for _, t := range mirrors.GetTopics() {
		// A mirrored topic reports the loss of its source itself, and a promoted one may be locked there.
		if t.GetSource().GetClusterId() == meta.ClusterID {
			hidden = slices.DeleteFunc(hidden, func(pattern string) bool { return pattern == t.GetName() })
		}
	}
	if err != nil || len(hidden) == 0 {
		return err
	}
	return &copyplan.Obstacle{
		Kind: copyplan.Selection,
		Problem: "the source hides the topics that the user may not describe, so they would not be copied: " +
			SummarizeNames(hidden),
		Remedy: "at the source, allow the user to Describe all topics, or give mrctl mirror run an explicit " +
			"selection with --topic",
	}
}

// findHiddenTopics returns the sorted ACL patterns under which the source would hide a selected topic. It
// looks up names that the source has not listed. Kafka checks the permission before the existence, so the
// error code shows whether it would hide a topic of that name.
func (c *Pair) findHiddenTopics(
	ctx context.Context, meta *source.Metadata, acls []kmsg.DescribeACLsResponseResource, filters []Filter,
) (hidden []string, err error) {
	// No ACL names this topic, so only a permission for all topics covers it.
	unnamed := rand.Text()
	patterns := map[string]string{unnamed: acl.AnyName}
	for _, r := range acls {
		name, pattern := r.ResourceName, r.ResourceName
		if r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed {
			name, pattern = name+unnamed, pattern+"*"
		}

		isTopic := r.ResourceType == kmsg.ACLResourceTypeTopic && name != acl.AnyName
		isSelected := slices.ContainsFunc(filters, func(f Filter) bool { return f.SelectsNewTopic(meta, name) })
		if isTopic && isSelected && meta.Topics[name] == nil && !slices.Contains(topicsOutsideSelection, name) {
			patterns[name] = pattern
		}
	}

	broker, err := c.Source.AnyBroker(ctx, nil)
	if err != nil {
		return nil, err
	}

	denied, err := c.Source.FindDeniedTopics(ctx, broker, slices.Sorted(maps.Keys(patterns)))
	for _, name := range denied {
		hidden = append(hidden, patterns[name])
	}
	slices.Sort(hidden)
	return hidden, err
}

// topicsOutsideSelection holds Kafka's internal topics, which are never copied, and the topic of the
// schemas, which checkSchemas covers.
var topicsOutsideSelection = []string{
	source.OffsetsTopic, "__transaction_state", "__share_group_state", source.SchemasTopic,
}
