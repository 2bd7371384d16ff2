package backup

import (
	"slices"
	"strings"
)

func (a *Access) hasCIDRRangeACLs() bool {
	return slices.ContainsFunc(a.Rules, func(r Rule) bool { return r.HostIsRange })
}

func (a *Access) needsFormatVersion6() bool {
	return a != nil && (a.AuthenticationRequired || a.hasCIDRRangeACLs())
}

// mayNameCertificate reports whether the principal may be a distinguished name. Only the cluster parses
// those, so a user name with an equals sign counts too.
func (r Rule) mayNameCertificate() bool {
	return strings.HasPrefix(r.Principal, "User:") && strings.Contains(r.Principal, "=")
}
