package mirror

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

const userPrefix = "User:"

var (
	distinguishedName = regexp.MustCompile(`(?i)^User: *(OU?|L|ST|C|DC|UID|STREET)=|[:,+] *CN=`)
	// nameAttribute matches one attribute of a distinguished name in the form of RFC 2253, which
	// Kafka uses. It does not match quoted values and hexadecimal escapes.
	nameAttribute  = regexp.MustCompile(`^ *([\w.]+)=((?:[^,+"\\]|\\[,+"\\<>;=# ])*)(?:[,+]|$)`)
	escapedLiteral = regexp.MustCompile(`\\(.)`)
)

// commonNameOf returns the user name that this cluster gives to the certificate with a principal's
// distinguished name. ok is false if that name is uncertain, or would stand for other clients.
func commonNameOf(principal string) (name string, isWholeName, ok bool) {
	attributes, commonNames := 0, 0
	rest, isUser := strings.CutPrefix(principal, userPrefix)
	for ; isUser && rest != ""; attributes++ {
		match := nameAttribute.FindStringSubmatch(rest)
		if match == nil {
			return "", false, false
		}
		rest = rest[len(match[0]):]

		if match[1] == "CN" {
			commonNames++
			name = match[2]
		}
	}

	isWholeName = attributes == 1 && principal == userPrefix+"CN="+name
	isHexadecimal := strings.HasPrefix(name, "#")
	name = escapedLiteral.ReplaceAllString(name, "$1")
	isReserved := userPrefix+name == acl.AnyPrincipal || userPrefix+name == acl.AnonymousPrincipal
	return name, isWholeName, commonNames == 1 && !isHexadecimal && !isReserved
}

// passwordUserOf returns the name in a principal that may belong to a user with a password.
func passwordUserOf(principal string) (user string, ok bool) {
	user, isUser := strings.CutPrefix(principal, userPrefix)
	_, isCertificate := acl.ParseDistinguishedName(user)
	return user, isUser && !isCertificate && principal != acl.AnyPrincipal && principal != acl.AnonymousPrincipal
}

// principalMap translates the source's principals. Kafka identifies a certificate by its distinguished
// name. A cluster below version 11 knows only the common name, which other clients may share.
type principalMap struct {
	version raftcore.Version // of this cluster
	// sharedNames holds the user names that a principal other than "User:CN=NAME" would have here.
	sharedNames map[string]bool
}

func newPrincipalMap(
	resources []kmsg.DescribeACLsResponseResource, scramUsers []string, version raftcore.Version,
) principalMap {
	m := principalMap{version: version, sharedNames: map[string]bool{}}
	for _, name := range scramUsers {
		m.sharedNames[name] = true
	}

	for _, resource := range resources {
		for _, entry := range resource.ACLs {
			switch name, isWholeName, ok := commonNameOf(entry.Principal); {
			case !ok:
				m.sharedNames[strings.TrimPrefix(entry.Principal, userPrefix)] = true
			case !isWholeName:
				m.sharedNames[name] = true
			}
		}
	}
	return m
}

// translate returns the principal for an ACL in this cluster. A DENY may apply to more clients than
// at the source. An ALLOW is translated only if the source's ACL names nothing but the common name.
func (m principalMap) translate(principal string, isDeny bool) (string, error) {
	if !strings.HasPrefix(principal, userPrefix) || !distinguishedName.MatchString(principal) {
		return principal, nil
	}

	if m.version.Has(raftcore.FeatureDistinguishedNames) {
		if _, ok := acl.DistinguishedNameOf(principal); !ok {
			return "", errors.New("the distinguished name is not in the form of RFC 2253, or has an unknown attribute")
		}
		return principal, nil
	}

	switch name, isWholeName, ok := commonNameOf(principal); {
	case !ok:
		return "", errors.New("until cluster version 11, a certificate is identified by its common name, " +
			"and the distinguished name has no single common name that can be a user name")
	case isDeny, isWholeName && !m.sharedNames[name]:
		return userPrefix + name, nil
	case isWholeName:
		return "", fmt.Errorf("another principal of the source would also be the user %q here", name)
	default:
		return "", fmt.Errorf("until cluster version 11, the rest of a distinguished name is ignored, "+
			"so the ACL would allow every certificate with the common name %q", name)
	}
}
