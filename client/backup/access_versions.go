package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/client"
)

// The first cluster versions that support each feature of users and ACLs.
const (
	cidrACLMinClusterVersion           = 8
	txnACLMinClusterVersion            = 8
	subjectACLMinClusterVersion        = 10
	clientQuotaMinClusterVersion       = 11
	userGroupMinClusterVersion         = 11
	distinguishedNameMinClusterVersion = 11
)

func (a *Access) hasCIDRRangeACLs() bool {
	return slices.ContainsFunc(a.Rules, func(r Rule) bool { return r.HostIsRange })
}

// hasTransactionalIDACLs reports whether there are any ACLs on transactional IDs.
//
// Do not raise the backup format version because of such ACLs. Backups in older formats can already
// contain them, because earlier versions of mrctl copy any resource type as plain text.
func (a *Access) hasTransactionalIDACLs() bool {
	return slices.ContainsFunc(a.Rules, func(r Rule) bool { return r.Kind == "transactional-id" })
}

func (a *Access) needsFormatVersion6() bool {
	return a != nil && (a.AuthenticationRequired || a.hasCIDRRangeACLs())
}

func (a *Access) hasUserGroups() bool {
	return slices.ContainsFunc(a.Users, func(u User) bool { return len(u.Groups) > 0 }) ||
		slices.ContainsFunc(a.Rules, func(r Rule) bool { return strings.HasPrefix(r.Principal, "Group:") })
}

// mayNameCertificate reports whether the principal may be a distinguished name. Only the cluster parses
// those, so a user name with an equals sign counts too.
func (r Rule) mayNameCertificate() bool {
	return strings.HasPrefix(r.Principal, "User:") && strings.Contains(r.Principal, "=")
}

// accessNeedsIndex reports whether the users, ACLs and quotas of m need indexFormatVersion. An earlier
// release then asks for a newer mrctl. It would otherwise take the new fields for corruption, or restore
// ACLs to a cluster that does not apply them.
func (m *Manifest) accessNeedsIndex() bool {
	needs := func(a *Access) bool {
		return a != nil && (len(a.ClientQuotas) > 0 || a.hasUserGroups() || a.DistinguishedNames)
	}
	return needs(m.Access) || slices.ContainsFunc(m.Points, func(p Point) bool { return needs(p.Access) })
}

// checkSupported returns an error if a cluster at the given version would reject or ignore a part of a.
func (a *Access) checkSupported(clusterVersion uint32) error {
	hasSubjectACLs := slices.ContainsFunc(a.Rules, func(r Rule) bool { return r.Kind == "subject" })
	for _, feature := range []struct {
		name       string
		isUsed     bool
		minVersion uint32
	}{
		{"ACLs for CIDR ranges", a.hasCIDRRangeACLs(), cidrACLMinClusterVersion},
		{"ACLs on transactional IDs", a.hasTransactionalIDACLs(), txnACLMinClusterVersion},
		{"ACLs on subjects", hasSubjectACLs, subjectACLMinClusterVersion},
		{"the backup's quotas", len(a.ClientQuotas) > 0, clientQuotaMinClusterVersion},
		{"groups of users", a.hasUserGroups(), userGroupMinClusterVersion},
		{"ACLs for distinguished names", a.DistinguishedNames, distinguishedNameMinClusterVersion},
	} {
		if feature.isUsed && clusterVersion < feature.minVersion {
			return fmt.Errorf("%w: %s require cluster version %d; "+
				"upgrade all nodes, run mrctl cluster finalize, and repeat the restore",
				client.UpgradeIncomplete, feature.name, feature.minVersion)
		}
	}
	return nil
}
