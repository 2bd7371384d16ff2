package apply

import (
	"errors"
	"fmt"

	"go.yaml.in/yaml/v3"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// userSpec is a user or a group of users in the file. A group has no password and no memberships.
type userSpec struct {
	kind               string // kindUser or kindUserGroup
	name, passwordFile string
	permissions        []permission // sorted and distinct
	err                error        // why the values are invalid
}

func (u *userSpec) principal() string { return principalOf(u.kind, u.name) }

func (r *fileReader) readUser(n *yaml.Node) *userSpec {
	return r.readPrincipal(n, kindUser,
		r.mapping(n, "a user", "name", "passwordFile", "read", "write", "groups", "memberOf"))
}

func (r *fileReader) readUserGroup(n *yaml.Node) *userSpec {
	return r.readPrincipal(n, kindUserGroup, r.mapping(n, "a group of users", "name", "read", "write", "groups"))
}

func (r *fileReader) readPrincipal(n *yaml.Node, kind string, fields map[string]*yaml.Node) *userSpec {
	u := &userSpec{
		kind:         kind,
		name:         r.readName(n, fields["name"], kind),
		passwordFile: r.text(fields["passwordFile"], "passwordFile"),
	}
	for _, list := range permissionLists {
		for _, pattern := range r.list(fields[list.key], list.key, userPermissionsMax) {
			u.permissions = append(u.permissions, permission(list.prefix+r.text(pattern, "an item of "+list.key)))
		}
	}

	r.permissionCount += len(u.permissions)
	if r.permissionCount > metadata.RulesMax {
		r.failf(n, "the file has more than %d permissions, which is the limit of a cluster", metadata.RulesMax)
	}

	var groups []string
	for _, group := range r.list(fields["memberOf"], "memberOf", metadata.GroupsPerUserMax) {
		groups = append(groups, r.text(group, "an item of memberOf"))
	}

	u.permissions = union(u.permissions, membershipsOf(groups))
	if err := u.validate(); err != nil {
		u.err = refusedError{fmt.Errorf("line %d: %w", n.Line, err)}
	}
	return u
}

func (u *userSpec) validate() error {
	validateName := metadata.ValidateUserName
	if u.kind == kindUserGroup {
		validateName = metadata.ValidateGroupName
	}
	if err := validateName(u.name); err != nil {
		return err
	}

	if u.kind == kindUser && u.passwordFile == "" {
		return errors.New("passwordFile is missing")
	}
	if _, acls := splitMemberships(u.permissions); len(acls) > userPermissionsMax {
		return fmt.Errorf("the %s has %d permissions, but the limit is %d", u.kind, len(acls), userPermissionsMax)
	}

	for _, p := range u.permissions {
		if err := p.validate(u.principal()); err != nil {
			return fmt.Errorf("invalid permission %.80q: %w", p, err)
		}
	}
	return nil
}
