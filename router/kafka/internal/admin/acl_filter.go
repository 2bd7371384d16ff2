package admin

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// aclFilter selects ACLs in DescribeAcls and DeleteAcls requests. A field that is nil or has
// Kafka's enum value ANY matches every value.
type aclFilter struct {
	resourceType kmsg.ACLResourceType
	resourceName *string
	pattern      kmsg.ACLResourcePatternType
	principal    *string
	host         *string
	operation    kmsg.ACLOperation
	permission   kmsg.ACLPermissionType
}

// aclOperationTwoPhaseCommit is the highest ACL operation that Kafka defines (KIP-939).
const aclOperationTwoPhaseCommit kmsg.ACLOperation = 15

// validate rejects a filter with an enum value that Kafka does not define. Values that Kafka
// defines but multiraftd does not support are accepted, and match no ACL.
func (f aclFilter) validate() error {
	switch {
	case f.resourceType < kmsg.ACLResourceTypeAny || f.resourceType > kmsg.ACLResourceTypeUser:
		return invalidACLError("unknown ACL resource type %d", f.resourceType)
	case f.pattern < kmsg.ACLResourcePatternTypeAny || f.pattern > kmsg.ACLResourcePatternTypePrefixed:
		return invalidACLError("unknown ACL pattern type %d", f.pattern)
	case f.operation < kmsg.ACLOperationAny || f.operation > aclOperationTwoPhaseCommit:
		return invalidACLError("unknown ACL operation %d", f.operation)
	case f.permission < kmsg.ACLPermissionTypeAny || f.permission > kmsg.ACLPermissionTypeAllow:
		return invalidACLError("invalid ACL permission type %d: use ALLOW or DENY", f.permission)
	}
	return nil
}

func (f aclFilter) matches(r acl.Rule) bool {
	same := func(want *string, is string) bool { return want == nil || *want == is }
	return (f.resourceType == kmsg.ACLResourceTypeAny || f.resourceType == kmsg.ACLResourceType(r.Kind)) &&
		f.matchesPattern(r) &&
		same(f.principal, r.Principal) && same(f.host, r.Host) &&
		(f.operation == kmsg.ACLOperationAny || f.operation == kmsg.ACLOperation(r.Operation)) &&
		(f.permission == kmsg.ACLPermissionTypeAny || f.permission == permissionType(r))
}

// matchesPattern reports whether the ACL's resource pattern matches the filter's pattern type and
// name. A filter of type MATCH selects every ACL that applies to the named resource, including
// prefixed and wildcard ACLs.
func (f aclFilter) matchesPattern(r acl.Rule) bool {
	switch {
	case f.pattern == kmsg.ACLResourcePatternTypeMatch:
		return f.resourceName == nil || r.Prefixed && strings.HasPrefix(*f.resourceName, r.Name) ||
			!r.Prefixed && (r.Name == *f.resourceName || r.Name == acl.AnyName)
	case f.pattern != kmsg.ACLResourcePatternTypeAny && f.pattern != patternType(r):
		return false
	}
	return f.resourceName == nil || *f.resourceName == r.Name
}

func patternType(r acl.Rule) kmsg.ACLResourcePatternType {
	if r.Prefixed {
		return kmsg.ACLResourcePatternTypePrefixed
	}
	return kmsg.ACLResourcePatternTypeLiteral
}

func permissionType(r acl.Rule) kmsg.ACLPermissionType {
	if r.Deny {
		return kmsg.ACLPermissionTypeDeny
	}
	return kmsg.ACLPermissionTypeAllow
}

func invalidACLError(format string, args ...any) error {
	return handler.NewError(kerr.InvalidRequest.Code, fmt.Sprintf(format, args...))
}

// unsupportedResourceTypes names the Kafka ACL resource types that multiraftd does not have.
var unsupportedResourceTypes = map[kmsg.ACLResourceType]string{
	kmsg.ACLResourceTypeDelegationToken: "delegation tokens",
	kmsg.ACLResourceTypeUser:            "users",
}

// aclFromCreateRequest validates one entry of a CreateAcls request and converts it to an ACL.
func aclFromCreateRequest(w kmsg.CreateACLsRequestCreation) (acl.Rule, error) {
	r := acl.Rule{
		Principal: w.Principal,
		Host:      w.Host,
		Operation: acl.Operation(w.Operation),
		Deny:      w.PermissionType == kmsg.ACLPermissionTypeDeny,
		Pattern: acl.Pattern{
			Resource: acl.Resource{Kind: acl.Kind(w.ResourceType), Name: w.ResourceName},
			Prefixed: w.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed,
		},
	}

	switch what := unsupportedResourceTypes[w.ResourceType]; {
	case what != "":
		return r, invalidACLError("ACLs on %s are not supported", what)
	case w.PermissionType != kmsg.ACLPermissionTypeDeny && w.PermissionType != kmsg.ACLPermissionTypeAllow:
		return r, invalidACLError("invalid ACL permission type %d: use ALLOW or DENY", w.PermissionType)
	case w.ResourcePatternType != kmsg.ACLResourcePatternTypeLiteral &&
		w.ResourcePatternType != kmsg.ACLResourcePatternTypePrefixed:
		return r, invalidACLError("invalid ACL pattern type %d: use LITERAL or PREFIXED", w.ResourcePatternType)
	}

	if err := metadata.ValidateRule(metadata.RuleToProto(r)); err != nil {
		return r, invalidACLError("%v", err)
	}

	r, err := metadata.NormalizeNewRule(r)
	if err != nil {
		return r, invalidACLError("%v", err)
	}
	return r, nil
}
