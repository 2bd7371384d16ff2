package apply

import (
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/internal/accessspec"
)

// planPrincipals plans the groups before the users, and the removed groups last. A user's clients then keep
// running while a permission moves from the user to a group, or from a removed group to the user.
func (p *planner) planPrincipals() (items []*item) {
	removedGroups, removedUsers := maps.Clone(p.record.userGroups), maps.Clone(p.record.users)
	for _, g := range p.file.userGroups {
		live := p.cluster.userGroups[g.name]
		live.exists = true // a group is only a name, and is never created
		items = append(items, p.planPrincipal(g, p.record.userGroups[g.name], live))
		delete(removedGroups, g.name)
	}
	for _, u := range p.file.users {
		items = append(items, p.planPrincipal(u, p.record.users[u.name], p.cluster.users[u.name]))
		delete(removedUsers, u.name)
	}

	for _, name := range slices.Sorted(maps.Keys(removedUsers)) {
		items = append(items, p.planRemovedUser(name))
	}
	for _, name := range slices.Sorted(maps.Keys(removedGroups)) {
		items = append(items, p.planRemovedUserGroup(name))
	}
	return items
}

func (p *planner) planPrincipal(u *userSpec, entry *userEntry, live liveUser) *item {
	it := &item{kind: u.kind, name: u.name, previous: encodeEntry(entry)}
	if entry == nil {
		entry = &userEntry{AwaitsFirstRun: p.isAdopting()}
	}

	if u.err != nil {
		it.refuse(u.err)
		if entry.AwaitsFirstRun && live.exists {
			it.final = encodeEntry(entry)
		}
		return it
	}

	_, newACLs := splitMemberships(difference(u.permissions, entry.Listed))
	for _, permission := range newACLs {
		if warning := accessspec.ResourceWarning(permission.toACL(u.principal())); warning != "" {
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

	it.steps = append(changePermissions(it, nil, revoke), createUser(it, u, grant)...)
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
	it.steps = changePermissions(it, grant, revoke)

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
		it.notef(keptBecause + "it has a quota, ACLs or groups that mrctl apply did not add")
	default:
		it.steps = []step{deleteUser(name, live.permissions)}
		return it
	}

	revoke, kept := p.planRevocation(it, entry.Owned, live)
	it.steps = changePermissions(it, nil, revoke)
	if name == p.loginUser {
		// A later run that logs in as another user completes the removal.
		it.final = encodeEntry(&userEntry{Owned: kept, Created: entry.Created})
	}
	return it
}

func (p *planner) planRemovedUserGroup(name string) *item {
	entry := p.record.userGroups[name]
	it := &item{kind: kindUserGroup, name: name, previous: encodeEntry(entry)}
	it.intent = encodeEntry(&userEntry{Owned: entry.Owned})

	revoke, kept := p.planRevocation(it, entry.Owned, p.cluster.userGroups[name])
	it.steps = changePermissions(it, nil, revoke)
	if len(kept) > 0 {
		it.final = encodeEntry(&userEntry{Owned: kept})
	}
	return it
}

// planRevocation selects the unwanted permissions that exist. It keeps those that apply itself may
// need in order to reach its record.
func (p *planner) planRevocation(it *item, unwanted []permission, live liveUser) (revoke, kept []permission) {
	isOwn, login := it.name == p.loginUser, "this user"
	if it.kind == kindUserGroup {
		isOwn = slices.Contains(p.cluster.users[p.loginUser].permissions, permission(membershipPrefix+it.name))
		login = "a member"
	}

	for _, permission := range intersection(unwanted, live.permissions) {
		if isOwn && permission.mayCoverRecordTopic() {
			it.notef("%s is not revoked, because mrctl is logged in as %s and needs topic %s",
				permission, login, RecordTopic)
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
