package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// SecurityHandler describes and alters ACLs, SCRAM credentials and quotas.
type SecurityHandler struct {
	broker     *broker.Local
	authorizer *handler.Authorizer
}

// securityErrorCodeAndMessage returns the error code and message for the response to an ACL,
// credential or quota request. On success, it returns an empty message rather than null, as Kafka
// does for these requests.
func securityErrorCodeAndMessage(err error) (int16, *string) {
	if err == nil {
		return 0, new(string)
	}
	return handler.CodeWithMessage(mapSecurityError(err))
}

// DescribeACLs serves the DescribeACLs request.
func (h *SecurityHandler) DescribeACLs(ctx context.Context, req *kmsg.DescribeACLsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeACLsResponse()
	f := aclFilter{
		req.ResourceType, req.ResourceName, req.ResourcePatternType, req.Principal, req.Host, req.Operation,
		req.PermissionType,
	}
	isFromMirror := kafkatag.Authorization.IsIn(&req.UnknownTags)
	err := h.authorizer.AuthorizeCluster(ctx, req)
	if err == nil && !isFromMirror {
		err = h.broker.CheckAcceptsACLs(ctx)
	}
	if err == nil {
		err = f.validate()
	}

	var all *acl.Rules
	if err == nil {
		all, err = h.broker.Rules(ctx)
	}

	if err == nil && isFromMirror {
		err = h.addMirrorTags(ctx, &resp.UnknownTags)
	}

	resp.ErrorCode, resp.ErrorMessage = securityErrorCodeAndMessage(err)
	if err != nil {
		return resp
	}

	matching := newACLIndex(all, 1).selectMatching(f)
	if !kafkatag.SubjectACLs.IsIn(&req.UnknownTags) {
		matching = withKafkaTypes(matching)
	}
	resp.Resources = groupACLsByResourcePattern(matching)
	return resp
}

// addMirrorTags adds what decides access besides the ACLs. A cluster that is preparing its ACLs lists
// them, but does not enforce them.
func (h *SecurityHandler) addMirrorTags(ctx context.Context, tags *kmsg.Tags) error {
	list, err := h.broker.Users(ctx)
	if err != nil {
		return err
	}

	var isOn int64
	if h.authorizer.Access.On() {
		isOn = 1
	}
	kafkatag.Authorization.SetInt(tags, isOn)
	if list.GetAuthenticationRequired() {
		kafkatag.AuthenticationRequired.Mark(tags)
	}
	if raftcore.Version(list.GetVersion()).Has(raftcore.FeatureStrictACLs) {
		kafkatag.StrictACLs.Mark(tags)
	}

	members := map[string][]string{}
	for _, user := range list.GetUsers() {
		for _, group := range user.GetGroups() {
			members["Group:"+group] = append(members["Group:"+group], user.GetName())
		}
	}
	kafkatag.GroupMembers.SetLists(tags, members)
	return nil
}

// withKafkaTypes omits the ACLs on subjects from a response, because Kafka clients fail on an unknown
// resource type. A filter for any type still deletes them.
func withKafkaTypes(rules []acl.Rule) []acl.Rule {
	return slices.DeleteFunc(rules, func(r acl.Rule) bool { return r.Kind == acl.Subject })
}

// groupACLsByResourcePattern groups ACLs by resource pattern, as a DescribeAcls response lists
// them.
func groupACLsByResourcePattern(rules []acl.Rule) (all []kmsg.DescribeACLsResponseResource) {
	at := map[acl.Pattern]int{}
	for _, r := range rules {
		i, ok := at[r.Pattern]
		if !ok {
			i = len(all)
			at[r.Pattern] = len(all)
			of := kmsg.NewDescribeACLsResponseResource()
			of.ResourceType = kmsg.ACLResourceType(r.Kind)
			of.ResourceName = r.Name
			of.ResourcePatternType = patternType(r)
			all = append(all, of)
		}

		acl := kmsg.NewDescribeACLsResponseResourceACL()
		acl.Principal = r.Principal
		acl.Host = r.Host
		acl.Operation = kmsg.ACLOperation(r.Operation)
		acl.PermissionType = permissionType(r)
		all[i].ACLs = append(all[i].ACLs, acl)
	}
	return all
}

// authorizeACLChange fails with SECURITY_DISABLED where Kafka would have no authorizer.
func (h *SecurityHandler) authorizeACLChange(ctx context.Context, req kmsg.Request) error {
	if err := h.authorizer.AuthorizeCluster(ctx, req); err != nil {
		return err
	}
	return h.broker.CheckAcceptsACLs(ctx)
}

func (h *SecurityHandler) checkDenyApplies(rule acl.Rule) error {
	if err := h.authorizer.Access.CheckDenyApplies(rule); err != nil {
		return invalidACLError("%v", err)
	}
	return nil
}

// CreateACLs creates all valid ACLs of the request and returns an error for each invalid one.
func (h *SecurityHandler) CreateACLs(ctx context.Context, req *kmsg.CreateACLsRequest) kmsg.Response {
	resp := kmsg.NewPtrCreateACLsResponse()
	errs := make([]error, len(req.Creations))
	denied := h.authorizeACLChange(ctx, req)
	var rules []acl.Rule

	for i, wanted := range req.Creations {
		rule, err := aclFromCreateRequest(wanted)
		if err == nil {
			err = h.checkDenyApplies(rule)
		}

		errs[i] = err
		if err == nil {
			rules = append(rules, rule)
		}
	}

	err := denied
	if err == nil && len(rules) > 0 {
		err = h.broker.ChangeRules(ctx, rules, nil)
	}

	for _, own := range errs {
		if own == nil || denied != nil {
			own = err
		}
		result := kmsg.NewCreateACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = securityErrorCodeAndMessage(own)
		resp.Results = append(resp.Results, result)
	}

	return resp
}

// DeleteACLs deletes all matching ACLs in one change, and returns the matches of each filter.
func (h *SecurityHandler) DeleteACLs(ctx context.Context, req *kmsg.DeleteACLsRequest) kmsg.Response {
	resp := kmsg.NewPtrDeleteACLsResponse()
	err := h.authorizeACLChange(ctx, req)
	var all *acl.Rules
	if err == nil {
		all, err = h.broker.Rules(ctx)
	}
	if err != nil {
		all = new(acl.Rules)
	}

	var gone []acl.Rule
	index := newACLIndex(all, len(req.Filters))
	matched := make([][]acl.Rule, len(req.Filters))
	errs := make([]error, len(req.Filters))
	selected := map[acl.Rule]bool{}
	for i, r := range req.Filters {
		f := aclFilter{
			r.ResourceType, r.ResourceName, r.ResourcePatternType, r.Principal, r.Host, r.Operation, r.PermissionType,
		}
		errs[i] = f.validate()
		if errs[i] == nil {
			matched[i] = index.selectMatching(f)
		}

		for _, rule := range matched[i] {
			if !selected[rule] {
				selected[rule] = true
				gone = append(gone, rule)
			}
		}
	}

	if err == nil && len(gone) > 0 {
		err = h.broker.ChangeRules(ctx, nil, gone)
	}

	for i := range req.Filters {
		if err != nil {
			matched[i] = nil
			errs[i] = err
		}
		result := kmsg.NewDeleteACLsResponseResult()
		result.ErrorCode, result.ErrorMessage = handler.CodeWithMessage(mapSecurityError(errs[i]))
		result.MatchingACLs = toDeletedACLResults(withKafkaTypes(matched[i]))
		resp.Results = append(resp.Results, result)
	}

	return resp
}

func toDeletedACLResults(rules []acl.Rule) (all []kmsg.DeleteACLsResponseResultMatchingACL) {
	for _, r := range rules {
		acl := kmsg.NewDeleteACLsResponseResultMatchingACL()
		acl.ResourceType = kmsg.ACLResourceType(r.Kind)
		acl.ResourceName = r.Name
		acl.ResourcePatternType = patternType(r)
		acl.Principal = r.Principal
		acl.Host = r.Host
		acl.Operation = kmsg.ACLOperation(r.Operation)
		acl.PermissionType = permissionType(r)
		all = append(all, acl)
	}
	return all
}
