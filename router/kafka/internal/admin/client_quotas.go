package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Kafka's names for quota entity types and quota keys.
const (
	userEntity          = "user"
	ipEntity            = "ip"
	producerByteRateKey = "producer_byte_rate"
	consumerByteRateKey = "consumer_byte_rate"
)

// DescribeClientQuotas serves the DescribeClientQuotas request.
func (h *SecurityHandler) DescribeClientQuotas(
	ctx context.Context, req *kmsg.DescribeClientQuotasRequest,
) kmsg.Response {
	resp := kmsg.NewPtrDescribeClientQuotasResponse()
	err := h.authorizer.AuthorizeCluster(ctx, req)
	if err == nil {
		err = validateQuotaFilter(req.Components)
	}

	var all *multiraftv1.ListUsersResponse
	if err == nil {
		all, err = h.broker.Users(ctx)
	}

	resp.ErrorCode, resp.ErrorMessage = securityErrorCodeAndMessage(err)
	if err != nil {
		return resp
	}

	// Entries must not be nil, because the Java client fails on a null array.
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	add := func(name *string, q *multiraftv1.UserQuota) {
		if values := quotaValues(q, name == nil); len(values) > 0 && matchesQuotaFilter(req, name) {
			resp.Entries = append(resp.Entries, kmsg.DescribeClientQuotasResponseEntry{
				Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: userEntity, Name: name}},
				Values: values,
			})
		}
	}

	add(nil, all.GetQuota())
	for _, u := range all.GetUsers() {
		add(&u.Name, u.GetQuota())
	}
	return resp
}

// validateQuotaFilter checks the filter of a DescribeClientQuotas request. Each entity type must be
// known and appear only once. An exact match must have a name, and other match types must not.
func validateQuotaFilter(all []kmsg.DescribeClientQuotasRequestComponent) error {
	for i, c := range all {
		switch {
		case c.EntityType == "":
			return handler.NewError(kerr.InvalidRequest.Code, "the quota filter has an empty entity type")
		case !slices.Contains([]string{userEntity, "client-id", ipEntity}, c.EntityType):
			return handler.NewError(kerr.UnsupportedVersion.Code,
				fmt.Sprintf("unknown quota entity type %.40q", c.EntityType))
		case slices.ContainsFunc(all[:i], func(o kmsg.DescribeClientQuotasRequestComponent) bool {
			return o.EntityType == c.EntityType
		}):
			return handler.NewError(kerr.InvalidRequest.Code,
				fmt.Sprintf("the quota filter names entity type %s more than once", c.EntityType))
		case c.MatchType < kmsg.QuotasMatchTypeExact || c.MatchType > kmsg.QuotasMatchTypeAny ||
			(c.MatchType == kmsg.QuotasMatchTypeExact) != (c.Match != nil):
			return handler.NewError(kerr.InvalidRequest.Code,
				fmt.Sprintf("invalid quota filter for entity type %s: match type 0 (exact) requires a name, "+
					"and match types 1 (default) and 2 (any) must not have a name", c.EntityType))
		}
	}

	if len(all) > 1 &&
		slices.ContainsFunc(all, func(c kmsg.DescribeClientQuotasRequestComponent) bool {
			return c.EntityType == ipEntity
		}) {
		return handler.NewError(kerr.InvalidRequest.Code,
			"the quota filter must not combine entity type ip with other types")
	}

	return nil
}

// matchesQuotaFilter reports whether the request selects the quota of the named user, or the
// default quota if name is nil. Only users have quotas, so a filter that includes another entity
// type, such as client-id, matches nothing.
func matchesQuotaFilter(req *kmsg.DescribeClientQuotasRequest, name *string) bool {
	for _, c := range req.Components {
		if c.EntityType != userEntity || c.MatchType == kmsg.QuotasMatchTypeDefault && name != nil ||
			c.MatchType == kmsg.QuotasMatchTypeExact && (name == nil || *name != *c.Match) {
			return false
		}
	}
	return len(req.Components) > 0 || !req.Strict
}

// quotaValues returns the limits that are set explicitly in q, and omits those inherited from the
// default quota. A user's explicit "no limit" is reported as math.MaxInt64.
func quotaValues(q *multiraftv1.UserQuota, isDefault bool) (values []kmsg.DescribeClientQuotasResponseEntryValue) {
	add := func(key string, bytes uint64, inherited bool) {
		value := float64(bytes)
		if bytes == 0 {
			value = math.MaxInt64
		}
		if q != nil && !inherited && (bytes > 0 || !isDefault) {
			values = append(values, kmsg.DescribeClientQuotasResponseEntryValue{Key: key, Value: value})
		}
	}

	add(producerByteRateKey, q.GetAppendBytes(), q.GetAppendsAsAll())
	add(consumerByteRateKey, q.GetReadBytes(), q.GetReadsAsAll())
	return values
}

// AlterClientQuotas changes user quotas. An entity that is named more than once is left unchanged,
// and gets one result with an error.
func (h *SecurityHandler) AlterClientQuotas(ctx context.Context, req *kmsg.AlterClientQuotasRequest) kmsg.Response {
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	denied := h.authorizer.AuthorizeCluster(ctx, req)
	mentions := map[string]int{}
	for _, e := range req.Entries {
		mentions[quotaEntityKey(e)]++
	}

	for _, e := range req.Entries {
		key := quotaEntityKey(e)
		if mentions[key] == 0 {
			// An earlier request entry for the same entity has already produced its result.
			continue
		}

		change, err := parseQuotaChange(e, h.broker.Table().Meta.Version())
		if mentions[key] > 1 {
			err = handler.NewError(kerr.InvalidRequest.Code,
				"the request changes the quota of this entity more than once")
		}

		mentions[key] = 0
		if denied != nil {
			err = denied
		}
		if err == nil && !req.ValidateOnly && len(e.Ops) > 0 {
			err = h.broker.AlterUser(ctx, change)
		}

		got := kmsg.NewAlterClientQuotasResponseEntry()
		got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(mapSecurityError(err))
		for _, of := range e.Entity {
			got.Entity = append(got.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: of.Type, Name: of.Name})
		}
		resp.Entries = append(resp.Entries, got)
	}

	return resp
}

// quotaEntityKey returns a string that identifies the entity of an AlterClientQuotas entry.
func quotaEntityKey(e kmsg.AlterClientQuotasRequestEntry) string {
	var key []byte
	for _, part := range e.Entity {
		key = fmt.Appendf(key, "%q %t %q ", part.Type, part.Name == nil, handler.StringOrEmpty(part.Name))
	}
	return string(key)
}

// parseQuotaChange validates one entry of an AlterClientQuotas request and converts it to a user
// update.
func parseQuotaChange(
	e kmsg.AlterClientQuotasRequestEntry, clusterVersion raftcore.Version,
) (*multiraftv1.AlterUserRequest, error) {
	refused := func(format string, args ...any) (*multiraftv1.AlterUserRequest, error) {
		return nil, handler.NewError(kerr.InvalidRequest.Code, fmt.Sprintf(format, args...))
	}
	if len(e.Entity) != 1 || e.Entity[0].Type != userEntity {
		return refused("only user quotas are supported, not client-id or ip quotas")
	}

	change := &multiraftv1.AlterUserRequest{Quota: &multiraftv1.UserQuota{}, Partly: true}
	if name := e.Entity[0].Name; name != nil {
		err := cmp.Or(metadata.ValidatePrincipalName(*name),
			metadata.CheckPrincipalSupported(metadata.PrincipalOf(*name), clusterVersion))
		if err != nil {
			return refused("%v", err)
		}
		change.Name = *name
	}

	seen := map[string]bool{}
	for _, op := range e.Ops {
		if seen[op.Key] {
			return refused("the request sets quota %.60q more than once", op.Key)
		}
		seen[op.Key] = true
		if err := setQuotaLimit(change.GetQuota(), op); err != nil {
			return nil, err
		}
	}

	return change, nil
}

// setQuotaLimit sets or removes one limit. A removed limit falls back to the default quota.
func setQuotaLimit(q *multiraftv1.UserQuota, op kmsg.AlterClientQuotasRequestEntryOp) error {
	if !op.Remove && (!(op.Value >= 1) || op.Value > math.MaxInt64 || op.Value != math.Trunc(op.Value)) {
		return handler.NewError(kerr.InvalidRequest.Code,
			fmt.Sprintf(
				"%.40s must be a positive whole number of bytes per second; delete the quota to remove the limit",
				op.Key))
	}

	bytes := uint64(op.Value)
	if op.Remove {
		bytes = 0
	}

	switch op.Key {
	case producerByteRateKey:
		q.AppendBytes = bytes
		q.AppendsAsAll = op.Remove
	case consumerByteRateKey:
		q.ReadBytes = bytes
		q.ReadsAsAll = op.Remove
	default:
		if op.Remove {
			return nil // as in Kafka, removing a quota that is not set succeeds
		}
		return handler.NewError(kerr.InvalidRequest.Code,
			fmt.Sprintf("quota %.60q is not supported: use %s or %s", op.Key, producerByteRateKey, consumerByteRateKey))
	}

	return nil
}
