package metadata

import (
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

// unmatchableNamePattern matches OpenSSL's /CN=NAME, and a distinguished name with a wildcard for a
// whole value, as some other authorizers accept.
var unmatchableNamePattern = regexp.MustCompile(`^(/[A-Za-z]+=[^/]*)*/CN=|= *\* *(,|$)`)

// checkCertificateCanMatch rejects a user name that is meant as a distinguished name, but is none.
func checkCertificateCanMatch(user string) error {
	_, isCertificate := acl.ParseDistinguishedName(user)
	isMalformed := !isCertificate && (strings.HasPrefix(user, "CN=") || strings.Contains(user, ",CN="))
	if !isMalformed && !unmatchableNamePattern.MatchString(user) {
		return nil
	}

	return invalidFieldErrorf("principal", "no certificate has the distinguished name %.80q; write it without "+
		"wildcards, as openssl x509 -noout -subject -nameopt RFC2253 prints it, or give only the common name", user)
}
