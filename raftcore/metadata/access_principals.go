package metadata

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const (
	// GroupsPerUserMax limits the groups in a user's record.
	GroupsPerUserMax = 100
	// longNameBytesMax limits the name of a group, and a distinguished name.
	longNameBytesMax = 512
)

// ValidatePrincipal checks the principal of one user, certificate or group.
func ValidatePrincipal(principal string) error {
	if group, isGroup := strings.CutPrefix(principal, acl.GroupPrefix); isGroup {
		return ValidateGroupName(group)
	}

	name, isUser := strings.CutPrefix(principal, PrincipalOf(""))
	if !isUser {
		return invalidFieldErrorf("principal",
			"the principal %.80q must be User:NAME or Group:NAME (case-sensitive), or %s in an ACL for all users",
			principal, acl.AnyPrincipal)
	}

	_, isCertificate := acl.ParseDistinguishedName(name)
	if isCertificate && len(name) <= longNameBytesMax && !hasInvisibleCharacter(name) {
		return nil
	}
	return ValidatePrincipalName(name)
}

// ValidateGroupName checks the name of a group of users.
func ValidateGroupName(name string) error {
	switch {
	case name == "" || len(name) > longNameBytesMax:
		return invalidFieldErrorf("group", "the group name is %d bytes long, but must be 1 to %d bytes",
			len(name), longNameBytesMax)
	case name != strings.TrimSpace(name) || hasInvisibleCharacter(name):
		return invalidFieldErrorf("group",
			"the group name %.80q must not begin or end with a space, or contain an invisible character", name)
	case strings.Contains(name, "*"):
		return invalidFieldErrorf("group", "the group name %.80q must not contain an asterisk, because it matches "+
			"literally; %s stands for all users", name, acl.AnyPrincipal)
	case strings.HasPrefix(name, acl.GroupPrefix):
		return invalidFieldErrorf("group", "the group name %.80q must not begin with %s", name, acl.GroupPrefix)
	}
	return nil
}

func validateGroups(groups []string) error {
	if len(groups) > GroupsPerUserMax {
		return invalidFieldErrorf("groups", "the user has %d groups, but the limit is %d", len(groups),
			GroupsPerUserMax)
	}

	for _, name := range groups {
		if err := ValidateGroupName(name); err != nil {
			return err
		}
	}
	return nil
}

// CheckPrincipalSupported returns an error if a cluster at version v cannot store ACLs or a quota
// for the principal.
func CheckPrincipalSupported(principal string, v raftcore.Version) error {
	const remedy = "upgrade all nodes, then run mrctl cluster finalize"
	switch name, isUser := UserOf(principal); {
	case strings.HasPrefix(principal, acl.GroupPrefix) && !v.Has(raftcore.FeatureGroupPrincipals):
		return invalidFieldErrorf("principal", "cluster version %d does not support the principal %.80q, "+
			"because a node of an earlier release would ignore a group's deny ACLs; %s", v, principal, remedy)
	case !isUser:
	case strings.Contains(name, ":") && !v.Has(raftcore.FeatureColonInPrincipal):
		return invalidFieldErrorf("user", "cluster version %d does not support a colon in the user name %.80q; %s",
			v, name, remedy)
	case ValidatePrincipalName(name) != nil && !v.Has(raftcore.FeatureDistinguishedNames):
		return invalidFieldErrorf("user", "cluster version %d does not support the distinguished name %.80q; %s",
			v, name, remedy)
	}
	return nil
}

var (
	// commonNamePattern matches the attribute CN, which shows that text is meant as a distinguished name.
	commonNamePattern = regexp.MustCompile(`(?i)(^|[,;+="']) *CN *=`)
	// slashFormPattern matches the form /O=Shop/CN=NAME, which OpenSSL reads in -subj.
	slashFormPattern = regexp.MustCompile(`^(subject= *)?(/[A-Za-z]+=[^/]*)*/CN=`)
	// literalTextPattern matches the escaped and the quoted parts of a distinguished name.
	literalTextPattern = regexp.MustCompile(`\\.|"(?:[^"\\]|\\.)*"`)
	// semicolonPattern matches a semicolon that is meant to separate attributes.
	semicolonPattern = regexp.MustCompile(`; *[\w.]+ *=`)
	// wildcardHostPattern matches the start of a value such as *.example.org, which certificates do have.
	wildcardHostPattern = regexp.MustCompile(`= *"?\*\.`)
)

// checkCertificateCanMatch rejects a user name that is meant as a distinguished name, but is none.
func checkCertificateCanMatch(user string) error {
	mistake := distinguishedNameMistake(user)
	if mistake == "" {
		return nil
	}
	return invalidFieldErrorf("principal", "no certificate has the distinguished name %.80q: %s", user, mistake)
}

// distinguishedNameMistake returns the cause and the fix, or "" for a correct name and for an ordinary user.
func distinguishedNameMistake(user string) string {
	const printSubject = "openssl x509 -in FILE -noout -subject -nameopt RFC2253"
	if !strings.Contains(user, "=") {
		return ""
	}

	_, isParsed := acl.ParseDistinguishedName(user)
	hasCommonName := commonNamePattern.MatchString(user)

	switch unknown := acl.UnknownAttribute(user); {
	case slashFormPattern.MatchString(user):
		return "it has slashes between its attributes; write what follows subject= in the output of " + printSubject
	case isParsed && strings.Contains(wildcardHostPattern.ReplaceAllString(user, ""), "*"):
		return `an asterisk is not a wildcard; write the whole name, with \2A for a literal asterisk`
	case isParsed && hasCommonName && semicolonPattern.MatchString(literalTextPattern.ReplaceAllString(user, "_")):
		return `a semicolon does not separate attributes; write a comma, or \; for a literal semicolon`
	case isParsed || !hasCommonName:
		return ""
	case strings.EqualFold(unknown, "subject"):
		return "it begins with OpenSSL's label subject=; remove that label"
	case strings.HasPrefix(user, `"`) || strings.HasPrefix(user, "'"):
		return "it is in quotes; remove them"
	case unknown != "":
		return fmt.Sprintf("the attribute name %.40q is unknown; write its object identifier (OID) instead, as %s,oid "+
			"prints it", unknown, printSubject)
	}
	return "it is not in the form of RFC 2253; write what follows subject= in the output of " + printSubject +
		", or give only the common name"
}
