package apply

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/aclspec"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func (p *planner) planUser(u *userSpec) *item {
	entry := p.record.users[u.name]
	it := &item{kind: kindUser, name: u.name, previous: encodeEntry(entry)}
	if entry == nil {
		entry = &userEntry{AwaitsFirstRun: p.isAdopting()}
	}

	live := p.cluster.users[u.name]
	if u.err != nil {
		it.refuse(u.err)
		if entry.AwaitsFirstRun && live.exists {
			it.final = encodeEntry(entry)
		}
		return it
	}

	for _, permission := range difference(u.permissions, entry.Listed) {
		if warning := aclspec.ResourceWarning(permission.toACL(u.name)); warning != "" {
			it.notef("%s", warning)
		}
	}

	if entry.AwaitsFirstRun {
		// Proceed as if this file had been applied before and had granted the existing permissions.
		entry = &userEntry{Owned: intersection(u.permissions, live.permissions)}
		if live.exists {
			entry.PasswordFile = u.passwordFile
			entry.Listed = u.permissions
		}
	}

	if !live.exists && (entry.PasswordFile != u.passwordFile || p.enforces) {
		p.planUserCreation(it, u, entry, live)
	} else {
		p.planUserChanges(it, u, entry, live)
	}
	return it
}

func (p *planner) planUserCreation(it *item, u *userSpec, entry *userEntry, live liveUser) {
	revoke, kept := p.planRevocation(it, difference(entry.Owned, u.permissions), live)
	grant := difference(u.permissions, live.permissions)
	owned := union(entry.Owned, grant)

	it.steps = append(changeACLs(u.name, nil, revoke), step{
		changes: append([]string{"create"}, describeACLChanges(grant, nil)...),
		run: func(ctx context.Context, c *client.Client) error {
			password, err := cliutil.ReadPasswordFile(u.passwordFile)
			if err != nil {
				return refusedError{err}
			}
			return c.CreateUser(ctx, u.name, password, toACLs(u.name, grant)...)
		},
	})

	it.intent = encodeEntry(&userEntry{Owned: owned, Created: true})
	it.final = encodeEntry(&userEntry{
		PasswordFile: u.passwordFile,
		Listed:       u.permissions,
		Owned:        union(intersection(owned, u.permissions), kept),
		Created:      true,
	})
}

func (p *planner) planUserChanges(it *item, u *userSpec, entry *userEntry, live liveUser) {
	var grant []permission
	if live.exists {
		missing := difference(u.permissions, live.permissions)
		grant = missing
		if !p.enforces {
			grant = difference(missing, entry.Listed)
		}
		for _, permission := range difference(missing, grant) {
			it.notef("%s is in the file but not in the cluster, and is not granted again without --enforce", permission)
		}
	} else {
		it.notef("the user was deleted, and is not created again without --enforce")
	}

	revoke, kept := p.planRevocation(it, difference(entry.Owned, u.permissions), live)
	noteForeignACLs(it, live, union(u.permissions, entry.Owned))
	it.steps = changeACLs(u.name, grant, revoke)

	intent := userEntry{
		PasswordFile: entry.PasswordFile,
		Listed:       intersection(entry.Listed, u.permissions),
		Owned:        union(entry.Owned, grant),
		Created:      entry.Created && live.exists,
	}
	final := userEntry{
		PasswordFile: u.passwordFile,
		Listed:       u.permissions,
		Owned:        union(intersection(intent.Owned, u.permissions), kept),
		Created:      intent.Created,
	}

	switch {
	case entry.PasswordFile == u.passwordFile:
	case u.name == p.loginUser:
		it.notef("the password is not set, because mrctl is logged in as this user; use mrctl user password")
		final.PasswordFile = entry.PasswordFile
	default:
		intent.PasswordFile = ""
		it.steps = append(it.steps, setPassword(u))
	}

	it.intent = encodeEntry(&intent)
	it.final = encodeEntry(&final)
}

func (p *planner) planRemovedUser(name string) *item {
	entry := p.record.users[name]
	live := p.cluster.users[name]
	it := &item{kind: kindUser, name: name, previous: encodeEntry(entry)}
	it.intent = encodeEntry(&userEntry{Owned: entry.Owned, Created: entry.Created})

	const keptBecause = "the user is no longer in the file, and is kept because "
	switch {
	case !live.exists:
	case name == p.loginUser:
		it.notef(keptBecause + "mrctl is logged in as this user")
	case !entry.Created:
		it.notef(keptBecause + "mrctl apply did not create it")
	case p.hasForeignQuota(name) || !live.hasOnly(entry.Owned):
		it.notef(keptBecause + "it has a quota or ACLs that mrctl apply did not create")
	default:
		it.steps = []step{deleteUser(name, live.permissions)}
		return it
	}

	revoke, kept := p.planRevocation(it, entry.Owned, live)
	it.steps = changeACLs(name, nil, revoke)
	if name == p.loginUser {
		// A later run that logs in as another user completes the removal.
		it.final = encodeEntry(&userEntry{Owned: kept, Created: entry.Created})
	}
	return it
}

// planRevocation selects the unwanted permissions that exist. It keeps those that apply itself may
// need in order to reach its record.
func (p *planner) planRevocation(it *item, unwanted []permission, live liveUser) (revoke, kept []permission) {
	for _, permission := range intersection(unwanted, live.permissions) {
		if it.name == p.loginUser && permission.coversRecordTopic() {
			it.notef("%s is not revoked, because mrctl is logged in as this user and needs topic %s",
				permission, RecordTopic)
			kept = append(kept, permission)
		} else {
			revoke = append(revoke, permission)
		}
	}
	return revoke, kept
}

func noteForeignACLs(it *item, live liveUser, known []permission) {
	for _, permission := range difference(live.permissions, known) {
		it.notef("%s is not in the file, and is kept because mrctl apply did not grant it", permission)
	}
	if live.otherACLCount > 0 {
		it.notef("other ACLs that the file cannot express are kept: %d", live.otherACLCount)
	}
}

// changeACLs returns one step, or none if there is nothing to change. Granting and revoking in one
// step lets a pattern replace another without interrupting the user's clients.
func changeACLs(user string, grant, revoke []permission) []step {
	if len(grant)+len(revoke) == 0 {
		return nil
	}

	return []step{{
		changes: describeACLChanges(grant, revoke),
		run: func(ctx context.Context, c *client.Client) error {
			_, err := c.ChangeRules(ctx, toACLs(user, grant), toACLs(user, revoke))
			return err
		},
	}}
}

func describeACLChanges(grant, revoke []permission) (changes []string) {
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
		changes: slices.Concat(describeACLChanges(nil, permissions), []string{"delete"}),
		run: func(ctx context.Context, c *client.Client) error {
			// Deleting a user deletes all its ACLs, and the plan of a large file can be minutes old.
			acls, err := c.ListRules(ctx, metadata.PrincipalOf(name))
			if err != nil {
				return err
			}
			if !groupACLsByUser(acls)[name].hasOnly(permissions) {
				return errUserChanged
			}

			_, err = c.DeleteUser(ctx, name)
			return err
		},
	}
}
