package access

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Groups is the immutable list of groups that the identity provider reports for a caller. A pointer to
// it keeps Caller comparable. A nil pointer is the empty list.
type Groups struct {
	principals acl.Groups
	// missingClaim is the configured claim, if the caller's token lacks it.
	missingClaim string
}

// NewGroups returns the groups with the given names.
func NewGroups(names []string) *Groups {
	if len(names) == 0 {
		return nil
	}
	return &Groups{principals: groupPrincipals(names)}
}

// GroupsWithoutClaim returns the empty list for a token that lacks the given claim. Denials name it.
func GroupsWithoutClaim(claim string) *Groups { return &Groups{missingClaim: claim} }

func groupPrincipals(names []string) (principals []string) {
	for _, name := range names {
		principals = append(principals, acl.GroupPrefix+name)
	}
	return principals
}

func groupNames(principals []string) (names []string) {
	for _, principal := range principals {
		names = append(names, principal[len(acl.GroupPrefix):])
	}
	return names
}

// Names returns the names of the groups.
func (g *Groups) Names() []string {
	if g == nil {
		return nil
	}
	return groupNames(g.principals)
}

// Hint explains why no group's ACL has applied, or is empty.
func (g *Groups) Hint() string {
	if g == nil || g.missingClaim == "" {
		return ""
	}
	return fmt.Sprintf(" (the token has no groups, because it lacks the claim %q of --oauth-groups-claim)",
		g.missingClaim)
}

// WithCertificate returns the caller as the holder of a verified client certificate.
func (c Caller) WithCertificate(cert *x509.Certificate) Caller {
	// cert.Subject does not keep the order of the attributes.
	subject := cert.Subject.ToRDNSequence()
	var raw pkix.RDNSequence
	if _, err := asn1.Unmarshal(cert.RawSubject, &raw); err == nil {
		subject = raw
	}

	c.User = cert.Subject.CommonName
	c.Certificate, _ = acl.ParseDistinguishedName(subject.String()) // an empty subject has no name
	return c
}

// aclCallerWith returns the principals of a caller whose user has the given record, which may be nil.
func (g *Authorizer) aclCallerWith(c Caller, record *metav1.User) acl.Caller {
	who := acl.Caller{Principal: c.Principal(), Host: c.Host}
	if c.Groups != nil {
		who.Groups = &c.Groups.principals
	}
	if names := record.GetGroups(); len(names) > 0 {
		who.Groups = new(acl.Groups(slices.Concat(who.Groups.All(), groupPrincipals(names))))
	}

	who.Certificate = c.Certificate
	return who
}

func (g *Authorizer) aclCaller(c Caller) acl.Caller {
	var record *metav1.User
	if c.User != "" && g.cfg.Meta != nil {
		record, _ = g.cfg.Meta().Access().User(c.User)
	}
	return g.aclCallerWith(c, record)
}

// isAdmin reports whether Config.Admins lists one of the caller's principals. An anonymous caller is never
// an admin, even if it has a certificate, which then lacks a common name.
func (g *Authorizer) isAdmin(who acl.Caller) bool {
	if who.Principal == acl.AnonymousPrincipal {
		return false
	}

	return slices.ContainsFunc(g.cfg.Admins, func(admin string) bool {
		return admin == who.Principal || slices.Contains(who.Groups.All(), admin)
	}) || slices.Contains(g.adminCertificates, who.Certificate)
}

// KnownGroups returns the names of the groups that an ACL or Config.Admins names. Other groups have no
// effect.
func (g *Authorizer) KnownGroups() []string {
	principals := g.cfg.Meta().Access().Rules().Groups()
	for _, admin := range g.cfg.Admins {
		if strings.HasPrefix(admin, acl.GroupPrefix) && !slices.Contains(principals, admin) {
			principals = append(principals, admin)
		}
	}
	return groupNames(principals)
}

// GroupsOf returns the names of the caller's groups that have an effect, in ascending order.
func (g *Authorizer) GroupsOf(c Caller) []string {
	if g.cfg.Meta == nil {
		return nil
	}

	rules := g.cfg.Meta().Access().Rules()
	principals := slices.DeleteFunc(slices.Sorted(slices.Values(g.aclCaller(c).Groups.All())), func(p string) bool {
		return len(rules.Of(p)) == 0 && !slices.Contains(g.cfg.Admins, p)
	})
	return groupNames(slices.Compact(principals))
}

// HasAnyPermission reports whether the caller is an admin, or has an allow ACL.
func (g *Authorizer) HasAnyPermission(c Caller) bool {
	who := g.aclCaller(c)
	return g.isAdmin(who) || g.cfg.Meta().Access().Rules().AllowsAnything(who)
}
