package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// Kafka's names for quota entity types.
const (
	userEntity     = "user"
	clientIDEntity = "client-id"
	ipEntity       = "ip"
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
	table := accessspec.NewQuotaTable(all)
	for _, e := range table.Entities() {
		if matchesQuotaFilter(req, e) {
			resp.Entries = append(resp.Entries, describeQuota(e, table[e]))
		}
	}
	return resp
}

func describeQuota(e accessspec.Entity, limits accessspec.Limits) (entry kmsg.DescribeClientQuotasResponseEntry) {
	for _, entityType := range []string{userEntity, clientIDEntity} {
		if name, ok := entityName(e, entityType); ok && name == "" {
			entry.Entity = append(entry.Entity, kmsg.DescribeClientQuotasResponseEntryEntity{Type: entityType})
		} else if ok {
			entry.Entity = append(entry.Entity,
				kmsg.DescribeClientQuotasResponseEntryEntity{Type: entityType, Name: &name})
		}
	}

	for k := range accessspec.QuotaKeyCount {
		if limits[k] != 0 {
			entry.Values = append(entry.Values,
				kmsg.DescribeClientQuotasResponseEntryValue{Key: k.String(), Value: limits[k]})
		}
	}
	return entry
}

// entityName returns the part of e that has the given Kafka entity type. An empty name is the default.
func entityName(e accessspec.Entity, entityType string) (name string, ok bool) {
	switch entityType {
	case userEntity:
		return e.User, e.HasUser
	case clientIDEntity:
		return e.ClientID, e.HasClientID
	}
	return "", false
}

// validateQuotaFilter checks the filter of a DescribeClientQuotas request. Each entity type must be
// known and appear only once. An exact match must have a name, and other match types must not.
func validateQuotaFilter(all []kmsg.DescribeClientQuotasRequestComponent) error {
	for i, c := range all {
		switch {
		case c.EntityType == "":
			return handler.NewError(kerr.InvalidRequest.Code, "the quota filter has an empty entity type")
		case !slices.Contains([]string{userEntity, clientIDEntity, ipEntity}, c.EntityType):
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

// matchesQuotaFilter reports whether the request selects the quota of e. A strict request does not
// select an entity that has more parts than the filter.
func matchesQuotaFilter(req *kmsg.DescribeClientQuotasRequest, e accessspec.Entity) bool {
	for _, c := range req.Components {
		name, ok := entityName(e, c.EntityType)
		if !ok || c.MatchType == kmsg.QuotasMatchTypeDefault && name != "" ||
			c.MatchType == kmsg.QuotasMatchTypeExact && (name == "" || name != *c.Match) {
			return false
		}
	}

	parts := 1
	if e.HasUser && e.HasClientID {
		parts = 2
	}
	return !req.Strict || len(req.Components) == parts
}

// AlterClientQuotas changes client quotas. An entity that is named more than once is left unchanged,
// and gets one result with an error.
func (h *SecurityHandler) AlterClientQuotas(ctx context.Context, req *kmsg.AlterClientQuotasRequest) kmsg.Response {
	resp := kmsg.NewPtrAlterClientQuotasResponse()
	denied := h.authorizer.AuthorizeCluster(ctx, req)
	mentions := map[string]int{}
	for _, e := range req.Entries {
		mentions[quotaEntityKey(e)]++
	}

	var changes []func()
	for _, e := range req.Entries {
		key := quotaEntityKey(e)
		if mentions[key] == 0 {
			// An earlier request entry for the same entity has already produced its result.
			continue
		}

		change, err := parseQuotaChange(e)
		if err == nil {
			err = h.broker.CheckQuotaChange(change)
		}
		if mentions[key] > 1 {
			err = handler.NewError(kerr.InvalidRequest.Code,
				"the request changes the quota of this entity more than once")
		}

		mentions[key] = 0
		if denied != nil {
			err = denied
		}
		if i := len(resp.Entries); err == nil && !req.ValidateOnly && len(e.Ops) > 0 {
			changes = append(changes, func() {
				err := mapSecurityError(h.broker.AlterQuota(ctx, change))
				resp.Entries[i].ErrorCode, resp.Entries[i].ErrorMessage = handler.CodeWithMessage(err)
			})
		}

		got := kmsg.NewAlterClientQuotasResponseEntry()
		got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(mapSecurityError(err))
		for _, of := range e.Entity {
			got.Entity = append(got.Entity, kmsg.AlterClientQuotasResponseEntryEntity{Type: of.Type, Name: of.Name})
		}
		resp.Entries = append(resp.Entries, got)
	}

	async.ForEach(ConcurrentChangesMax, len(changes), func(i int) { changes[i]() })
	return resp
}

// quotaEntityKey returns a string that identifies the entity of an AlterClientQuotas entry.
func quotaEntityKey(e kmsg.AlterClientQuotasRequestEntry) string {
	var parts []string
	for _, part := range e.Entity {
		parts = append(parts, fmt.Sprintf("%q %t %q", part.Type, part.Name == nil, handler.StringOrEmpty(part.Name)))
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func invalidQuotaError(format string, args ...any) error {
	return handler.NewError(kerr.InvalidRequest.Code, fmt.Sprintf(format, args...))
}

// parseQuotaChange validates one entry of an AlterClientQuotas request.
func parseQuotaChange(e kmsg.AlterClientQuotasRequestEntry) (c accessspec.QuotaChange, err error) {
	if c.Entity, err = parseQuotaEntity(e.Entity); err != nil {
		return c, err
	}

	c.Values = map[accessspec.Key]float64{}
	seen := map[string]bool{}
	for _, op := range e.Ops {
		if seen[op.Key] {
			return c, invalidQuotaError("the request sets quota %.60q more than once", op.Key)
		}
		seen[op.Key] = true

		k, err := accessspec.ParseQuotaKey(op.Key)
		switch {
		case op.Remove && err != nil:
			continue // as in Kafka, removing a quota that is not set succeeds
		case op.Remove:
			c.Values[k] = 0
		case err == nil:
			c.Values[k], err = op.Value, k.Validate(op.Value)
		}
		if err != nil {
			return c, invalidQuotaError("%v", err)
		}
	}
	return c, nil
}

func parseQuotaEntity(parts []kmsg.AlterClientQuotasRequestEntryEntity) (e accessspec.Entity, err error) {
	for _, part := range parts {
		var name string
		if part.Name != nil {
			name = *part.Name
		}

		switch _, isRepeated := entityName(e, part.Type); {
		case isRepeated:
			return e, invalidQuotaError("the quota names entity type %s more than once", part.Type)
		case part.Name != nil && name == "":
			return e, invalidQuotaError("the quota has an empty name for entity type %.40q", part.Type)
		case part.Type == userEntity:
			e.HasUser, e.User = true, name
		case part.Type == clientIDEntity:
			e.HasClientID, e.ClientID = true, name
		default:
			return e, invalidQuotaError("quotas for entity type %.40q are not supported: use %s, %s or both",
				part.Type, userEntity, clientIDEntity)
		}
	}
	return e, nil
}
