package apply

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// createUser returns the steps that create a user. A member of groups gets its ACLs and password only after
// its groups, so that it can never log in without their deny ACLs.
func createUser(it *item, u *userSpec, grant []permission) []step {
	hasGroups := slices.ContainsFunc(grant, permission.isMembership)
	create := step{
		changes: []string{"create"},
		run: func(ctx context.Context, c *client.Client) error {
			password, err := cliutil.ReadPasswordFile(u.passwordFile)
			switch {
			case err != nil:
				return refusedError{err}
			case hasGroups:
				return c.CreateUser(ctx, u.name, "")
			}
			return c.CreateUser(ctx, u.name, password, toACLs(u.principal(), grant)...)
		},
	}

	if hasGroups {
		return slices.Concat([]step{create}, changePermissions(it, grant, nil), []step{setPassword(u)})
	}
	create.changes = append(create.changes, describeChanges(grant, nil)...)
	return []step{create}
}

// changePermissions returns a step for the memberships and one for the ACLs, if they change. Granting and
// revoking in one step lets a group or a pattern replace another without interrupting the user's clients.
func changePermissions(it *item, grant, revoke []permission) (steps []step) {
	join, grant := splitMemberships(grant)
	leave, revoke := splitMemberships(revoke)
	if len(join)+len(leave) > 0 {
		steps = append(steps, step{
			changes: describeChanges(join, leave),
			run: func(ctx context.Context, c *client.Client) error {
				// The request replaces all groups, and the plan of a large file can be minutes old.
				current, err := readMemberships(ctx, c, it.name)
				if err != nil {
					return err
				}
				return c.SetUserGroups(ctx, it.name, groupsOf(difference(union(current, join), leave)))
			},
		})
	}

	if len(grant)+len(revoke) > 0 {
		principal := principalOf(it.kind, it.name)
		steps = append(steps, step{
			changes: describeChanges(grant, revoke),
			run: func(ctx context.Context, c *client.Client) error {
				_, err := c.ChangeRules(ctx, toACLs(principal, grant), toACLs(principal, revoke))
				return err
			},
		})
	}
	return steps
}

func describeChanges(grant, revoke []permission) (changes []string) {
	for _, p := range grant {
		changes = append(changes, "grant "+string(p))
	}
	for _, p := range revoke {
		changes = append(changes, "revoke "+string(p))
	}
	return changes
}

func setPassword(u *userSpec) step {
	return step{
		changes: []string{"set the password from " + u.passwordFile},
		run: func(ctx context.Context, c *client.Client) error {
			password, err := cliutil.ReadPasswordFile(u.passwordFile)
			if err != nil {
				return refusedError{err}
			}
			return c.SetPassword(ctx, u.name, password)
		},
	}
}

func deleteUser(name string, permissions []permission) step {
	return step{
		changes: slices.Concat(describeChanges(nil, permissions), []string{"delete"}),
		run: func(ctx context.Context, c *client.Client) error {
			// Deleting a user deletes all its ACLs, and the plan of a large file can be minutes old.
			acls, err := c.ListRules(ctx, metadata.PrincipalOf(name))
			if err != nil {
				return err
			}

			memberships, err := readMemberships(ctx, c, name)
			if err != nil {
				return err
			}

			live := groupACLsByName(kindUser, acls)[name]
			live.permissions = union(live.permissions, memberships)
			if !live.hasOnly(permissions) {
				return errUserChanged
			}

			_, err = c.DeleteUser(ctx, name)
			return err
		},
	}
}
