package console

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// passwordBytesMax is the size limit of a password that is entered in the console. It matches the
// limit for a password that is read from a file.
const passwordBytesMax = 4096

// userAndACLPages serves the pages and forms for users and ACLs.
type userAndACLPages struct{ console *Console }

type userRow struct {
	*multiraftv1.UserSummary
	IsSuperUser bool
}

func (a userAndACLPages) serveUsers(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := a.console.accessClient.ListUsers(v.ctx, &multiraftv1.ListUsersRequest{})
	if err != nil {
		return nil, err
	}

	rows := make([]userRow, len(resp.GetUsers()))
	for i, user := range resp.GetUsers() {
		rows[i] = userRow{user, a.console.cfg.Authorizer.IsAdmin(access.Caller{User: user.GetName()})}
	}

	return &pageToRender{
		templateName: "users",
		title:        "Users",
		templateData: searchAndPaginate(rows, r, userRow.GetName),
	}, nil
}

func passwordFields(required bool, hint string) []formField {
	return []formField{{Name: "password", Label: "New password", Type: "password", Required: required, Hint: hint},
		{Name: "password_again", Label: "Repeat the password", Type: "password", Required: required}}
}

// scramKeysFromForm derives the SCRAM credentials of the password in a submitted form. It
// returns nil for an empty password.
func scramKeysFromForm(r *http.Request) (all []*multiraftv1.PasswordKeys, err error) {
	password := r.PostFormValue("password")
	switch {
	case password != r.PostFormValue("password_again"):
		return nil, usageError("the two passwords do not match")
	case len(password) > passwordBytesMax || !utf8.ValidString(password) || strings.ContainsAny(password, "\r\n\x00"):
		return nil, usageError(fmt.Sprintf("the password must be one line of UTF-8 text with at most %d bytes",
			passwordBytesMax))
	case password == "":
		return nil, nil
	}

	for _, m := range []scram.Mechanism{scram.SHA256, scram.SHA512} {
		k, err := m.New(password)
		if err != nil {
			return nil, err
		}

		all = append(all, &multiraftv1.PasswordKeys{
			Mechanism:  string(m),
			Salt:       k.Salt,
			Iterations: uint32(k.Iterations),
			StoredKey:  k.Stored,
			ServerKey:  k.Server,
		})
	}

	return all, nil
}

func createUserForm(*http.Request, *visitor) (*formPage, error) {
	return &formPage{
		Title:     "Create user",
		CancelURL: "/users",
		Text:      []string{"Grant permissions to the new user by adding ACLs."},
		Fields: append([]formField{{Name: "name", Label: "Name", Required: true}},
			passwordFields(false, "Leave empty for a user that logs in only with a client certificate.")...),
	}, nil
}

func (a userAndACLPages) createUser(r *http.Request, v *visitor) (string, error) {
	keys, err := scramKeysFromForm(r)
	if err != nil {
		return "", err
	}

	name := strings.TrimSpace(r.FormValue("name"))
	if mistake := usertext.NameMistake(name); mistake != "" {
		return "", usageError("the user name " + mistake + "; to use it as it is, run mrctl user create --as-given")
	}

	_, err = a.console.accessClient.CreateUser(v.ctx, &multiraftv1.CreateUserRequest{Name: name, Keys: keys})
	return pageURL("/users", "done", "user-created"), err
}

// needsCurrentPassword keeps a person with an unattended browser or a stolen cookie from taking over the
// account.
func (a userAndACLPages) needsCurrentPassword(v *visitor, name string) bool {
	user, _ := a.console.cfg.Meta().Access().User(name)
	return name == v.caller.User && len(user.GetCredentials()) > 0
}

func (a userAndACLPages) setPasswordForm(r *http.Request, v *visitor) (*formPage, error) {
	f := &formPage{
		Title:     "Change password",
		Subject:   r.FormValue("name"),
		Username:  r.FormValue("name"),
		CancelURL: "/users",
		Fields:    passwordFields(true, ""),
		Text:      []string{"Clients that logged in with the old password are disconnected."},
	}
	if f.Subject == v.caller.User {
		// Visitors who change their own password may not be allowed to list users, so Cancel leads
		// to the home page instead of /users.
		f.CancelURL = "/"
	}
	if a.needsCurrentPassword(v, f.Subject) {
		current := formField{Name: "current_password", Label: "Current password", Type: "password", Required: true}
		f.Fields = slices.Insert(f.Fields, 0, current)
	}
	return f, nil
}

func (a userAndACLPages) setPassword(r *http.Request, v *visitor) (string, error) {
	keys, err := scramKeysFromForm(r)
	if err != nil {
		return "", err
	}
	if keys == nil {
		return "", usageError("cannot change the password: the new password is empty")
	}

	name := r.FormValue("name")
	if a.needsCurrentPassword(v, name) {
		_, err := a.console.cfg.Services.LogIn(v.ctx, a.console.cfg.Credentials(r), name,
			r.PostFormValue("current_password"))
		if status.Code(err) == codes.Unauthenticated {
			return "", usageError("cannot change the password: the current password was rejected: " + errorMessage(err))
		}
		if err != nil {
			return "", err
		}
	}

	next := "/users"
	if name == v.caller.User && v.caller.UsesPassword() {
		next = logInPath
	} else if name == v.caller.User {
		next = "/"
	}

	_, err = a.console.accessClient.AlterUser(v.ctx, &multiraftv1.AlterUserRequest{Name: name, Keys: keys})
	return pageURL(next, "done", "password-changed"), err
}

func (a userAndACLPages) setGroupsForm(r *http.Request, v *visitor) (*formPage, error) {
	resp, err := a.console.accessClient.ListUsers(v.ctx, &multiraftv1.ListUsersRequest{})
	if err != nil {
		return nil, err
	}

	name := r.FormValue("name")
	i := slices.IndexFunc(resp.GetUsers(), func(u *multiraftv1.UserSummary) bool { return u.GetName() == name })
	if i < 0 {
		return nil, status.Errorf(codes.NotFound, "cannot change the groups: there is no user named %.80q", name)
	}

	return &formPage{
		Title:     "Change groups",
		Subject:   name,
		CancelURL: "/users",
		Text:      []string{"The ACLs for Group:NAME apply to the group's users, however they log in."},
		Fields: []formField{{
			Name:  "groups",
			Label: "Groups",
			Value: accessspec.FormatGroups(resp.GetUsers()[i].GetGroups()),
			Hint:  "Separate names with commas. Put a name with a comma in double quotes. Leave empty for none.",
		}},
	}, nil
}

func (a userAndACLPages) setGroups(r *http.Request, v *visitor) (string, error) {
	groups, err := accessspec.ParseGroups(normalizeText(r.PostFormValue("groups")))
	if err != nil {
		return "", usageError(err.Error())
	}

	for _, name := range groups {
		if mistake := usertext.NameMistake(name); mistake != "" {
			return "", usageError("the group name " + mistake + "; to use it as it is, run mrctl user groups")
		}
	}

	_, err = a.console.accessClient.AlterUser(v.ctx,
		&multiraftv1.AlterUserRequest{Name: r.FormValue("name"), Groups: &multiraftv1.UserGroups{Names: groups}})
	return pageURL("/users", "done", "groups-changed"), err
}

func (a userAndACLPages) deleteUserForm(r *http.Request, _ *visitor) (*formPage, error) {
	effect := "The user and all ACLs for the user are deleted permanently."
	if a.console.cfg.Meta().Version().Has(raftcore.FeatureStrictACLs) {
		effect = "The user and its allow ACLs are deleted permanently. The name stays denied whatever the user " +
			"is denied now, because a certificate or a token can have the same name."
	}

	name := r.FormValue("name")
	return &formPage{Title: "Delete user", Subject: name, ConfirmName: name, CancelURL: "/users",
		Text: []string{effect, "Clients that logged in with the user's password are disconnected."}}, nil
}

func (a userAndACLPages) deleteUser(r *http.Request, v *visitor) (string, error) {
	name := r.FormValue("name")
	if err := checkConfirmation(r, name); err != nil {
		return "", err
	}

	resp, err := a.console.accessClient.DeleteUser(v.ctx, &multiraftv1.DeleteUserRequest{Name: name})
	if len(resp.GetKeptRules()) > 0 {
		return pageURL("/acls", "done", "user-deleted-denied", "q", "User:"+name+" "), err
	}
	return pageURL("/users", "done", "user-deleted"), err
}

// aclRow is one row of the ACL table. It wraps an ACL that the access service has returned.
type aclRow struct{ *multiraftv1.AccessRule }

// Permission returns "allow" or "deny".
func (a aclRow) Permission() string {
	if a.GetDeny() {
		return "deny"
	}
	return "allow"
}

// Resource describes the resources that the ACL matches.
func (a aclRow) Resource() string {
	kind := a.GetKind()
	if kind == acl.TransactionalID.String() {
		kind = "transactional ID"
	}

	switch {
	case a.GetKind() == acl.Cluster.String():
		return "the cluster"
	case a.GetPrefixed():
		return fmt.Sprintf("%ss with prefix “%s”", kind, a.GetName())
	case a.GetName() == acl.AnyName:
		return "all " + kind + "s"
	}

	return fmt.Sprintf("%s “%s”", kind, a.GetName())
}

// From describes the client addresses that the ACL matches.
func (a aclRow) From() string {
	if a.GetHost() == "" || a.GetHost() == acl.AnyHost {
		return "any host"
	}
	return a.GetHost()
}

// String describes the whole ACL.
func (a aclRow) String() string {
	return fmt.Sprintf("%s %s %s on %s from %s",
		a.Permission(), a.GetPrincipal(), a.GetOperation(), a.Resource(), a.From())
}

// Token encodes the ACL for use in a URL. The link that removes an ACL carries the token, so that
// the removal request names exactly the ACL that was listed.
func (a aclRow) Token() (string, error) {
	b, err := proto.Marshal(a.AccessRule)
	return base64.RawURLEncoding.EncodeToString(b), err
}

// parseACLToken decodes an ACL that aclRow.Token has encoded for a URL.
func parseACLToken(token string) (aclRow, error) {
	row := aclRow{&multiraftv1.AccessRule{}}
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || proto.Unmarshal(b, row.AccessRule) != nil || len(b) == 0 {
		return aclRow{}, usageError("cannot remove the ACL: the link is invalid; open the list of ACLs again")
	}
	return row, nil
}

func (a userAndACLPages) serveACLs(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := a.console.accessClient.ListRules(v.ctx, &multiraftv1.ListRulesRequest{})
	if err != nil {
		return nil, err
	}

	rows := make([]aclRow, len(resp.GetRules()))
	for i, rule := range resp.GetRules() {
		rows[i] = aclRow{rule}
	}

	page := &pageToRender{templateName: "acls", title: "ACLs"}
	// Describe the new ACL only if it is stored, so that a crafted link cannot put text on the page.
	if added, ok := findAddedACL(rows, r.FormValue("added")); ok {
		page.noticeDetail = capitalize(added.String()) + "."
		page.warnings = a.warningsAbout(v, added.AccessRule)
	}

	page.templateData = struct {
		List                  pagedList[aclRow]
		Enforced, IsPreparing bool
	}{
		searchAndPaginate(rows, r, aclRow.String),
		a.console.cfg.Authorizer.On(), a.console.cfg.Meta().Access().Preparing(),
	}
	return page, nil
}

// findAddedACL returns the stored ACL that a token describes. The cluster stores the host in
// canonical form, so findAddedACL converts the token's host too.
func findAddedACL(stored []aclRow, token string) (row aclRow, found bool) {
	added, err := parseACLToken(token)
	if err != nil {
		return aclRow{}, false
	}

	if host, _, err := acl.ParseHost(added.GetHost()); err == nil {
		added.Host = host
	}

	i := slices.IndexFunc(stored, func(row aclRow) bool { return row.String() == added.String() })
	if i < 0 {
		return aclRow{}, false
	}
	return stored[i], true
}

// warningsAbout returns the warnings and notes that mrctl prints for a new ACL.
func (a userAndACLPages) warningsAbout(v *visitor, rule *multiraftv1.AccessRule) []string {
	// The ACL has been added, so a visitor who may not list users still gets the page.
	users, err := a.console.accessClient.ListUsers(v.ctx, &multiraftv1.ListUsersRequest{})
	warnings := []string{accessspec.AnonymousWarning(rule, users)}
	if err == nil {
		warnings = append(warnings, accessspec.UnknownUserNote(rule, users))
	}
	return slices.DeleteFunc(warnings, func(w string) bool { return w == "" })
}

var aclPermissions = []string{"allow", "deny"}

func addACLForm(*http.Request, *visitor) (*formPage, error) {
	var kinds, operations []string
	for _, kind := range []acl.Kind{acl.Topic, acl.Group, acl.TransactionalID, acl.Subject, acl.Cluster} {
		kinds = append(kinds, kind.String())
		for _, op := range kind.Operations() {
			if !slices.Contains(operations, op.String()) {
				operations = append(operations, op.String())
			}
		}
	}

	return &formPage{
		Title:     "Add ACL",
		CancelURL: "/acls",
		Text:      []string{"A deny ACL takes precedence over an allow ACL."},
		Fields: []formField{
			{
				Name:     "principal",
				Label:    "Principal",
				Required: true,
				Hint: "NAME, User:NAME, Group:NAME, or User:* for all users. " +
					"Clients that have not logged in are User:ANONYMOUS.",
			},
			{Name: "permission", Label: "Permission", Options: aclPermissions},
			{Name: "operation", Label: "Operation", Options: operations, Value: acl.Read.String()},
			{Name: "kind", Label: "Resource type", Options: kinds},
			{
				Name:  "resource",
				Label: "Resource name",
				Hint:  "A name, a prefix that ends in * (as in orders.*), or * for all. Leave empty for the cluster.",
			},
			{Name: "host", Label: "Host", Hint: "An IP address or a CIDR range. Leave empty for any host."},
		},
	}, nil
}

// aclFromForm returns the ACL that a submitted form describes. It interprets the principal and the
// resource name as mrctl does.
func aclFromForm(r *http.Request) (*multiraftv1.AccessRule, error) {
	field := func(name string) string { return strings.TrimSpace(r.FormValue(name)) }
	if !slices.Contains(aclPermissions, field("permission")) {
		return nil, usageError("cannot add the ACL: the permission must be allow or deny")
	}

	principal, err := accessspec.ParsePrincipal(field("principal"))
	if err != nil {
		return nil, usageError(err.Error())
	}

	rule := &multiraftv1.AccessRule{
		Principal:   principal,
		Deny:        field("permission") == "deny",
		Operation:   field("operation"),
		Kind:        field("kind"),
		Host:        field("host"),
		HostIsRange: strings.Contains(field("host"), "/"),
	}

	pattern := field("resource")
	if rule.GetKind() != acl.Topic.String() && rule.GetKind() != acl.Cluster.String() {
		// Do not trim the name: consumer group names, transactional IDs and subjects can start or end
		// with a space.
		pattern = r.FormValue("resource")
	}

	rule.Name, rule.Prefixed = accessspec.ParsePattern(pattern)
	if err := accessspec.CheckResourceName(rule); err != nil {
		return nil, usageError(err.Error())
	}

	// Reject a resource name if the resource type is the cluster. The server would ignore the name,
	// so the ACL would apply more widely than the user intended.
	if rule.GetKind() == acl.Cluster.String() &&
		!slices.Contains([]string{"", acl.AnyName, acl.ClusterName}, rule.GetName()) {
		return nil, usageError("cannot add the ACL: the cluster has no resource name; " +
			"leave the name empty, or select another resource type")
	}

	return rule, nil
}

func (a userAndACLPages) addACL(r *http.Request, v *visitor) (string, error) {
	rule, err := aclFromForm(r)
	if err != nil {
		return "", err
	}

	resp, err := a.console.accessClient.ChangeRules(v.ctx, &multiraftv1.ChangeRulesRequest{
		Add: []*multiraftv1.AccessRule{rule},
	})
	if err != nil {
		return "", err
	}

	done := "acl-added"
	if resp.GetAdded() == 0 {
		done = "acl-exists"
	}

	token, err := aclRow{rule}.Token()
	return pageURL("/acls", "done", done, "added", token), err
}

func removeACLForm(r *http.Request, _ *visitor) (*formPage, error) {
	rule, err := parseACLToken(r.FormValue("acl"))
	if err != nil {
		return nil, err
	}

	effect := "Clients that depend on this ACL lose the permission."
	if rule.GetDeny() {
		effect = "Removing a deny ACL grants the permission to clients that an allow ACL matches."
	}

	return &formPage{
		Title:       "Remove ACL",
		ConfirmName: rule.GetPrincipal(),
		CancelURL:   "/acls",
		Text:        []string{capitalize(rule.String()) + ".", effect},
	}, nil
}

func (a userAndACLPages) removeACL(r *http.Request, v *visitor) (string, error) {
	rule, err := parseACLToken(r.FormValue("acl"))
	if err != nil {
		return "", err
	}
	if err := checkConfirmation(r, rule.GetPrincipal()); err != nil {
		return "", err
	}

	resp, err := a.console.accessClient.ChangeRules(v.ctx, &multiraftv1.ChangeRulesRequest{
		Remove: []*multiraftv1.AccessRule{rule.AccessRule},
	})
	if err == nil && resp.GetRemoved() == 0 {
		err = usageError("cannot remove the ACL: the ACL does not exist")
	}
	return pageURL("/acls", "done", "acl-removed"), err
}
