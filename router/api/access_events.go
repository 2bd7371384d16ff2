package api

import (
	"context"
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// noteChange tells an auditor what has become of who may do what.
func (s *accessService) noteChange(ctx context.Context, c *metav1.ChangeAccess) {
	who, outside := access.Of(ctx)
	if !outside {
		who.Node = uint64(s.core.Node())
	}
	for _, what := range changesIn(c) {
		s.cfg.Gate.Note(access.Event{Who: who, Act: what, Decision: access.Done})
	}
}

func changesIn(c *metav1.ChangeAccess) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	for _, name := range c.GetGone() {
		add("delete user %s", name)
	}
	for _, u := range c.GetUsers() {
		add("put user %s", u.GetName())
	}
	for _, r := range c.GetLifted() {
		add("remove rule: %s", metadata.RuleOf(r))
	}
	for _, r := range c.GetRules() {
		add("add rule: %s", metadata.RuleOf(r))
	}
	if c.Authorization != nil {
		add("authorization: %v", c.GetAuthorization())
	}
	if c.Quota != nil {
		add("set the default user quota: %d bytes per second for appends, %d bytes per second for reads", c.GetQuota().GetAppendBytes(), c.GetQuota().GetReadBytes())
	}
	return all
}
