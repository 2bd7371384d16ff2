package tokens

import (
	"maps"
	"slices"
	"strings"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

// GroupBytesMax limits the total size of the names of a token's groups, so that a forwarded call can carry
// them in a header.
const GroupBytesMax = 20 << 10

type verifiedToken struct {
	claims     map[string]any
	registered jwt.Claims
	mediaType  string
}

// checkNotIDToken rejects a token that was issued for a sign-in, and not for an API. An access token can
// name the same client in its audience, but is then marked: by its header (RFC 9068), or by Keycloak's claim.
func (t verifiedToken) checkNotIDToken(clientID string) error {
	isAccessToken := strings.HasSuffix(strings.ToLower(t.mediaType), "at+jwt") || t.claims["typ"] == "Bearer"
	switch {
	case t.claims["typ"] == "ID":
		return invalidTokenError("the token is an ID token; send the access token instead")
	case t.registered.Audience.Contains(clientID) && !isAccessToken:
		return invalidTokenError("the token counts as an ID token, because its audience (aud) includes the console's "+
			"client ID %q (--oidc-client-id); send an access token without that audience", clientID)
	}
	return nil
}

func (c *Checker) identityOf(t verifiedToken) (id TokenIdentity, err error) {
	name, ok := t.claims[c.cfg.UserClaim].(string)
	if !ok || name == "" {
		return id,
			invalidTokenError("the token has no user name in claim %s (--oauth-user-claim); its claims are %.40q",
				c.cfg.UserClaim, slices.Sorted(maps.Keys(t.claims)))
	}
	if err := metadata.ValidatePrincipalName(name); err != nil {
		return id, invalidTokenError("the user claim is not a valid user name: %v", err)
	}

	groups, err := groupsOf(t.claims, c.cfg.GroupsClaim)
	if err != nil {
		return id, err
	}
	return TokenIdentity{User: name, ExpiresAt: t.registered.Expiry.Time(), Groups: groups}, nil
}

// groupsOf rejects a token whose groups are incomplete, because its user could evade a deny ACL.
func groupsOf(claims map[string]any, claim string) (*access.Groups, error) {
	if claim == "" {
		return nil, nil
	}

	// Entra ID sends one of these markers instead of more than 200 groups.
	distributed, _ := claims["_claim_names"].(map[string]any)
	if distributed[claim] != nil || claim == "groups" && claims["hasgroups"] != nil {
		return nil, invalidTokenError("the identity provider has left the claim %s out of the token, because the user "+
			"has too many groups; let it send only the groups that are assigned to the application", claim)
	}

	var names []string
	switch value := findClaim(claims, claim).(type) {
	case nil:
		return access.GroupsWithoutClaim(claim), nil
	case string:
		names = splitGroups(strings.TrimSpace(value))
	case []any:
		for _, item := range value {
			name, ok := item.(string)
			if !ok {
				return nil, errGroupsType(claim)
			}
			names = append(names, name)
		}
	default:
		return nil, errGroupsType(claim)
	}

	bytes := 0
	for _, name := range names {
		bytes += len(name) + 1
	}
	if bytes > GroupBytesMax {
		return nil, invalidTokenError("the %d groups in claim %s have %d bytes, and the limit is %d",
			len(names), claim, bytes, GroupBytesMax)
	}

	// No ACL can name an invalid group. Trimming a list's "admins " would give it the ACLs of another group.
	names = slices.DeleteFunc(names, func(name string) bool { return metadata.ValidateGroupName(name) != nil })
	return access.NewGroups(names), nil
}

// splitGroups returns the groups in a claim that is one string. Some providers send a single group that
// way, and its name can have commas, so the whole string is a group too. Otherwise its deny ACLs would not
// apply.
func splitGroups(text string) (names []string) {
	if _, ok := acl.ParseDistinguishedName(text); ok {
		return []string{text}
	}

	for name := range strings.SplitSeq(text, ",") {
		names = append(names, strings.TrimSpace(name))
	}
	if len(names) > 1 && metadata.ValidateGroupName(text) == nil {
		names = append(names, text)
	}
	return names
}

func errGroupsType(claim string) error {
	return invalidTokenError("the claim %s (--oauth-groups-claim) is neither a list of strings nor a string", claim)
}

// findClaim returns the claim with the literal name, or else the one at that dotted path. A part of the
// path can itself have dots, as a Keycloak client ID can.
func findClaim(claims map[string]any, path string) any {
	if value, ok := claims[path]; ok {
		return value
	}

	for i := range path {
		if nested, ok := claims[path[:i]].(map[string]any); ok && path[i] == '.' {
			return findClaim(nested, path[i+1:])
		}
	}
	return nil
}
