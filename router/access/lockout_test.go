package access

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

func TestLocksOutDetectsLossOfLastAdmin(t *testing.T) {
	type change = metav1.ChangeAccess
	root := userWithPassword(t, "root", "x")
	ops := userWithPassword(t, "ops", "x")
	ada := userWithPassword(t, "ada", "x")
	opsMayAlter := []*metav1.Rule{newAllowACL("ops", acl.Alter, acl.ClusterResource)}
	denyAll := newAllowACL("*", acl.All, acl.ClusterResource)
	denyAll.Deny = true

	users := func(all ...*metav1.User) []*metav1.User { return all }
	byPassword := func(user string) Caller { return Caller{User: user, PassedOn: true, PassedOnPassword: true} }
	deleteRoot := &change{Gone: []string{"root"}}
	deleteOps := &change{Gone: []string{"ops"}}
	member := func(groups ...string) *metav1.User {
		return &metav1.User{Name: "ops", Credentials: ops.GetCredentials(), Groups: groups}
	}
	staffMayAlter := []*metav1.Rule{newAllowACL("", acl.Alter, acl.ClusterResource)}
	staffMayAlter[0].Principal = "Group:staff"
	denyGuests := newAllowACL("", acl.All, acl.ClusterResource)
	denyGuests.Principal, denyGuests.Deny = "Group:guests", true
	byToken := func(groups ...string) Caller { return Caller{User: "sso", Groups: NewGroups(groups)} }
	on := new(true)
	off := new(false)

	for _, tt := range []struct {
		name           string
		before, change *change
		caller         Caller
		want           bool
	}{
		{"only super user", &change{Users: users(root, ada)}, deleteRoot, Caller{User: "root", Login: root}, true},
		{"last credential",
			&change{Users: users(root)}, &change{Users: users(&metav1.User{Name: "root"})}, byPassword("root"), true},
		{"new password", &change{Users: users(root)}, &change{Users: users(userWithPassword(t, "root", "y"))},
			byPassword("root"), false},
		{"other super user",
			&change{Users: users(root, userWithPassword(t, "spare", "x"))}, deleteRoot, byPassword("root"), false},
		{"other super user has no password",
			&change{Users: users(root, &metav1.User{Name: "spare"})}, deleteRoot, byPassword("root"), true},
		{"caller was deleted meanwhile", &change{Users: users(root)}, deleteRoot, byPassword("spare"), true},
		{"caller has a certificate", &change{Users: users(root)}, deleteRoot, Caller{User: "root"}, false},
		{"caller is a node", &change{Users: users(root)}, deleteRoot, Caller{Node: 1}, false},
		{"other admin by ACL",
			&change{Users: users(root, ops), Rules: opsMayAlter}, deleteRoot, byPassword("root"), false},
		{"other admin is denied", &change{Users: users(root, ops), Rules: append(opsMayAlter, denyAll)}, deleteRoot,
			byPassword("root"), true},
		{"only admin by ACL", &change{Users: users(ops), Rules: opsMayAlter}, deleteOps, byPassword("ops"), true},
		{"certificate user loses its ACL",
			&change{Users: users(&metav1.User{Name: "ops"}), Rules: opsMayAlter}, deleteOps, Caller{User: "ops"}, true},
		{"last ACL is removed",
			&change{Users: users(ops), Rules: opsMayAlter}, &change{Lifted: opsMayAlter}, byPassword("ops"), true},
		{"last ACL is overridden", &change{Users: users(ops), Rules: opsMayAlter},
			&change{Rules: []*metav1.Rule{denyAll}}, byPassword("ops"), true},
		{"last ACL is replaced", &change{Users: users(ops), Rules: opsMayAlter},
			&change{Lifted: opsMayAlter, Rules: opsMayAlter}, byPassword("ops"), false},
		{"other super user by group",
			&change{Users: users(root, member("admins"))}, deleteRoot, byPassword("root"), false},
		{"other admin by a group's ACL",
			&change{Users: users(root, member("staff")), Rules: staffMayAlter}, deleteRoot, byPassword("root"), false},
		{"admin group has no member",
			&change{Users: users(root, ops), Rules: staffMayAlter}, deleteRoot, byPassword("root"), true},
		{"last admin leaves the group",
			&change{Users: users(member("admins"))}, &change{Users: users(ops)}, byPassword("ops"), true},
		{"last admin changes the group", &change{Users: users(member("admins")), Rules: staffMayAlter},
			&change{Users: users(member("staff"))}, byPassword("ops"), false},
		{"last admin joins a denied group", &change{Users: users(ops), Rules: append(opsMayAlter, denyGuests)},
			&change{Users: users(member("guests"))}, byPassword("ops"), true},
		{"last ACL of a group is removed", &change{Users: users(member("staff")), Rules: staffMayAlter},
			&change{Lifted: staffMayAlter}, byPassword("ops"), true},
		{"certificate user leaves the group",
			&change{Users: users(&metav1.User{Name: "ops", Groups: []string{"admins"}})}, deleteOps,
			Caller{User: "ops"}, true},
		{"caller's token has an admin group", &change{Users: users(root)}, deleteRoot, byToken("admins"), false},
		{"token's group loses its ACL",
			&change{Rules: staffMayAlter}, &change{Lifted: staffMayAlter}, byToken("staff"), true},
		{"token's other group is denied", &change{Rules: staffMayAlter},
			&change{Rules: []*metav1.Rule{denyGuests}}, byToken("staff", "guests"), true},
		{"no admin before", &change{Users: users(ada)}, &change{Users: users(ada)}, byPassword("ada"), false},
		{"authorization is disabled",
			&change{Users: users(root), Authorization: off}, deleteRoot, byPassword("root"), false},
		{"enabled after the caller was deleted",
			&change{Authorization: off}, &change{Authorization: on}, byPassword("root"), true},
	} {
		m := newTestMetadata(t)
		m.applyAccessChange(&change{Authorization: on})
		m.applyAccessChange(tt.before)
		g := NewAuthorizer(Config{Meta: m.machine.State, Admins: []string{"User:root", "User:spare", "Group:admins"}})
		got := g.LocksOut(ContextWithCaller(t.Context(), tt.caller), m.machine.State().Access(), tt.change)
		if got != tt.want {
			t.Errorf("%s: LocksOut() = %v, want %v", tt.name, got, tt.want)
		}
	}
}
