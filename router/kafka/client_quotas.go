package kafka

import (
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Kafka's names for what has a quota, and for the bounds that there are here.
const (
	userEntity   = "user"
	producerRate = "producer_byte_rate"
	consumerRate = "consumer_byte_rate"
)

func (h *securityHandler) describeClientQuotas(ctx context.Context, req *kmsg.DescribeClientQuotasRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	err := h.auth.mayCluster(ctx, req)
	if err == nil {
		err = checkComponents(req.Components)
	}
	var all *multiraftv1.ListUsersResponse
	if err == nil {
		all, err = h.broker.Users(ctx)
	}
	if resp.ErrorCode, resp.ErrorMessage = describeProblem(accessProblem(err)); err != nil {
		return resp
	}
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{} // null would be that there is no answer, and Java's client fails on it
	add := func(name *string, q *multiraftv1.UserQuota) {
		if values := boundsOf(q, name == nil); len(values) > 0 && wanted(req, name) {
			resp.Entries = append(resp.Entries, kmsg.DescribeClientQuotasResponseEntry{Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: userEntity, Name: name}}, Values: values})
		}
	}
	add(nil, all.GetQuota())
	for _, u := range all.GetUsers() {
		add(&u.Name, u.GetQuota())
	}
	return resp
}

// checkComponents refuses a filter that contradicts itself.
func checkComponents(all []kmsg.DescribeClientQuotasRequestComponent) error {
	for i, c := range all {
		switch {
		case !slices.Contains([]string{userEntity, "client-id", "ip"}, c.EntityType):
			return &problem{kerr.UnsupportedVersion.Code, fmt.Sprintf("unknown quota entity type %.40q", c.EntityType)}
		case slices.ContainsFunc(all[:i], func(o kmsg.DescribeClientQuotasRequestComponent) bool { return o.EntityType == c.EntityType }):
			return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("the quota filter names entity type %s more than once", c.EntityType)}
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny || (c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("invalid quota filter for entity type %s: match type 0 (exact) requires a name, and match types 1 (default) and 2 (any) must not have a name", c.EntityType)}
		}
	}
	return nil
}

// wanted says whether a request asks for a user's quota, or, without a name, for that of all. Nothing here has a quota as a client of a user,
// so whoever asks for a client-id too finds nothing.
func wanted(req *kmsg.DescribeClientQuotasRequest, name *string) bool {
	for _, c := range req.Components {
		if c.EntityType != userEntity || c.MatchType == kmsg.QuotasMatchTypeDefault && name != nil || c.MatchType == kmsg.QuotasMatchTypeExact && (name == nil || *name != *c.Match) {
			return false
		}
	}
	return len(req.Components) > 0 || !req.Strict
}

// boundsOf are the bounds of a quota that are its own. One that is taken off for a user, though all others have it, shows as the largest.
func boundsOf(q *multiraftv1.UserQuota, ofAll bool) (values []kmsg.DescribeClientQuotasResponseEntryValue) {
	add := func(key string, bytes uint64, asAll bool) {
		value := float64(bytes)
		if bytes == 0 {
			value = math.MaxInt64
		}
		if q != nil && !asAll && (bytes > 0 || !ofAll) {
			values = append(values, kmsg.DescribeClientQuotasResponseEntryValue{Key: key, Value: value})
		}
	}
	add(producerRate, q.GetAppendBytes(), q.GetAppendsAsAll())
	add(consumerRate, q.GetReadBytes(), q.GetReadsAsAll())
	return values
}

func (h *securityHandler) alterClientQuotas(ctx context.Context, req *kmsg.AlterClientQuotasRequest) kmsg.Response {
	resp, denied := kmsg.NewPtrAlterClientQuotasResponse(), h.auth.mayCluster(ctx, req)
	done := map[string]bool{}
	for _, e := range req.Entries {
		change, err := quotaChange(e)
		if err == nil && done[change.GetName()] {
			err = &problem{kerr.InvalidRequest.Code, "the request changes the same user's quota more than once"}
		} else if err == nil {
			done[change.GetName()] = true
		}
		if denied != nil {
			err = denied
		}
		if err == nil && !req.ValidateOnly && len(e.Ops) > 0 {
			err = h.broker.AlterUser(ctx, change)
		}
		got := kmsg.NewAlterClientQuotasResponseEntry()
		got.ErrorCode, got.ErrorMessage = describeProblem(accessProblem(err))
		for _, of := range e.Entity {
			got.Entity = append(got.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: of.Type, Name: of.Name})
		}
		resp.Entries = append(resp.Entries, got)
	}
	return resp
}

// quotaChange reads what a client wants to change.
func quotaChange(e kmsg.AlterClientQuotasRequestEntry) (*multiraftv1.AlterUserRequest, error) {
	refused := func(format string, args ...any) (*multiraftv1.AlterUserRequest, error) {
		return nil, &problem{kerr.InvalidRequest.Code, fmt.Sprintf(format, args...)}
	}
	if len(e.Entity) != 1 || e.Entity[0].Type != userEntity {
		return refused("only user quotas are supported, not client-id or ip quotas")
	}
	change := &multiraftv1.AlterUserRequest{Quota: &multiraftv1.UserQuota{}, Partly: true}
	if name := e.Entity[0].Name; name != nil {
		if err := metadata.ValidateUserName(*name); err != nil {
			return refused("%v", err)
		}
		change.Name = *name
	}
	seen := map[string]bool{}
	for _, op := range e.Ops {
		if seen[op.Key] {
			return refused("the request sets quota %s more than once", op.Key)
		}
		seen[op.Key] = true
		if err := setBound(change.GetQuota(), op); err != nil {
			return nil, err
		}
	}
	return change, nil
}

// setBound changes one bound. What is taken away is as all users have it.
func setBound(q *multiraftv1.UserQuota, op kmsg.AlterClientQuotasRequestEntryOp) error {
	if !op.Remove && (!(op.Value >= 1) || op.Value > math.MaxInt64 || op.Value != math.Trunc(op.Value)) {
		return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("%.40s must be a positive whole number of bytes per second; delete the quota to remove the limit", op.Key)}
	}
	bytes := uint64(op.Value)
	if op.Remove {
		bytes = 0
	}
	switch op.Key {
	case producerRate:
		q.AppendBytes, q.AppendsAsAll = bytes, op.Remove
	case consumerRate:
		q.ReadBytes, q.ReadsAsAll = bytes, op.Remove
	default:
		return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("quota %.60q is not supported: use %s or %s", op.Key, producerRate, consumerRate)}
	}
	return nil
}
