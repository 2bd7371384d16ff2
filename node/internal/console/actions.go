package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// actionTimeout bounds an action, which continues after its browser has disconnected.
const actionTimeout = 2 * time.Minute

// formAction is an administrative action with its own URL. A GET request shows the form, and a POST
// request executes the action.
//
// The name of the object to act on, such as a consumer group, is passed in the URL's query. It
// cannot be a hidden form field: a name may contain line breaks, which browsers alter in form
// fields.
type formAction struct {
	// show returns the page with the form. For a POST request, the form has the submitted input.
	show pageFunc
	// execute performs the action as the visitor, and returns the URL of the page to show next.
	execute func(*http.Request, *visitor) (nextURL string, err error)
}

// formActions returns every action that changes the cluster. Each needs an entry in
// actionPermissions.
func (c *Console) formActions() map[string]formAction {
	topics := topicAdminPages{c}
	users := userAndACLPages{c}
	actions := map[string]formAction{
		"POST /create":         {showForm(c.createTopicForm), c.createTopic},
		"POST /append":         {showForm(c.appendForm), c.appendRecord},
		"POST /lead":           {showForm(c.transferLeaderForm), c.transferLeader},
		"POST /edit-setting":   {showForm(topics.editSettingForm), topics.editSetting},
		"POST /add-partitions": {showForm(topics.addPartitionsForm), topics.addPartitions},
		"POST /delete-topic":   {showForm(topics.deleteTopicForm), topics.deleteTopic},
		"POST /delete-records": {showForm(topics.deleteRecordsForm), topics.deleteRecords},
		"POST /undelete-topic": {showForm(topics.undeleteTopicForm), topics.undeleteTopic},
		"POST /reset":          {c.serveOffsetResetPreview, c.resetOffsets},
		"POST /delete-group":   {showForm(deleteConsumerGroupForm), c.deleteConsumerGroup},
		"POST /pause-queue":    c.pauseQueueAction(true),
		"POST /resume-queue":   c.pauseQueueAction(false),
		"POST /retry-queue":    {showForm(c.retryQueueForm), c.retryDeadRecords},
		"POST /dead-records":   {c.serveDeadRecords, c.retrySelected},
		"POST /create-user":    {showForm(createUserForm), users.createUser},
		"POST /set-password":   {showForm(users.setPasswordForm), users.setPassword},
		"POST /set-groups":     {showForm(users.setGroupsForm), users.setGroups},
		"POST /delete-user":    {showForm(users.deleteUserForm), users.deleteUser},
		"POST /add-acl":        {showForm(addACLForm), users.addACL},
		"POST /remove-acl":     {showForm(removeACLForm), users.removeACL},
	}

	if c.cfg.Schemas != nil {
		actions["POST /register-schema"] = formAction{showForm(c.registerSchemaForm), c.registerSchema}
	}
	return actions
}

// actionPermission is the permission that an action needs on its object. It only decides what the
// console offers, because the services authorize each submission.
type actionPermission struct {
	operation acl.Operation
	kind      acl.Kind
}

var actionPermissions = map[string]actionPermission{
	"/create":          {acl.Create, acl.Topic},
	"/append":          {acl.Write, acl.Topic},
	"/lead":            {acl.Alter, acl.Cluster},
	"/edit-setting":    {acl.AlterConfigs, acl.Topic},
	"/add-partitions":  {acl.Alter, acl.Topic},
	"/delete-topic":    {acl.Delete, acl.Topic},
	"/delete-records":  {acl.Delete, acl.Topic},
	"/undelete-topic":  {acl.Delete, acl.Topic},
	"/reset":           {acl.Read, acl.Group},
	"/delete-group":    {acl.Delete, acl.Group},
	"/pause-queue":     {acl.AlterConfigs, acl.Group},
	"/resume-queue":    {acl.AlterConfigs, acl.Group},
	"/retry-queue":     {acl.Read, acl.Group},
	"/dead-records":    {acl.Read, acl.Group},
	"/create-user":     {acl.Alter, acl.Cluster},
	"/set-password":    {acl.Alter, acl.Cluster},
	"/set-groups":      {acl.Alter, acl.Cluster},
	"/delete-user":     {acl.Alter, acl.Cluster},
	"/add-acl":         {acl.Alter, acl.Cluster},
	"/remove-acl":      {acl.Alter, acl.Cluster},
	"/register-schema": {acl.Write, acl.Subject},
}

// isOffered reports whether the visitor may execute the action at path on the named object. An empty
// name stands for any object.
func (v *visitor) isOffered(path, name string) bool {
	p, isKnown := actionPermissions[path]
	switch {
	case !isKnown || !v.hasDataAndAdminAccess:
		return false
	case path == "/set-password" && name == v.caller.User && v.caller.UsesPassword(),
		path == "/create" && v.authorizer.Allows(v.ctx, acl.Create, acl.ClusterResource):
		return true
	case p.kind == acl.Cluster:
		return v.authorizer.Allows(v.ctx, p.operation, acl.ClusterResource)
	case name != "":
		return v.authorizer.Allows(v.ctx, p.operation, acl.Resource{Kind: p.kind, Name: name})
	}

	// A topic's ACLs also cover its subjects.
	return v.authorizer.AllowsSome(v.ctx, p.operation, p.kind) ||
		p.kind == acl.Subject && v.authorizer.AllowsSome(v.ctx, p.operation, acl.Topic)
}

// serveForm refuses a visitor who lacks the permission, before the visitor fills in the form.
func (a formAction) serveForm(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	name := cmp.Or(r.FormValue("group"), r.FormValue("name"), r.FormValue("topic"))
	isList := r.URL.Path == "/dead-records" // useful without its button
	if !isList && !v.isOffered(r.URL.Path, name) {
		p := actionPermissions[r.URL.Path]
		return nil, status.Errorf(codes.PermissionDenied, "cannot open the form: the action needs the %s permission "+
			"on the %s", p.operation, p.kind)
	}
	return a.show(w, r, v)
}

// submissionHandler executes an action once for each form. If the action fails, the handler shows
// the form again with the error and the user's input, except for passwords.
func (c *Console) submissionHandler(a formAction) pageFunc {
	return func(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
		nextURL, isRepeated, err := c.submissions.executeOnce(v.ctx, submissionIDOf(r), v.caller.User,
			func() (string, error) { return c.executeDetached(a, r, *v) })
		if err == nil {
			if isRepeated {
				nextURL += "&repeated=1" // every result has a query
			}
			http.Redirect(w, r, nextURL, http.StatusSeeOther)
			return nil, nil
		}

		// The action's error matters more to the user than the reason why the form is unavailable.
		page, showErr := a.show(w, r, v)
		if showErr != nil {
			page = submittedInputPage(r)
		}
		if page == nil {
			return nil, err
		}
		return page.withRefusal(err), nil
	}
}

// executeDetached executes an action even if its request is canceled. The second click of a double
// click cancels the first request, whose outcome would then be unknown.
func (c *Console) executeDetached(a formAction, r *http.Request, v visitor) (nextURL string, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(v.ctx), actionTimeout)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()

	v.ctx = ctx
	return a.execute(r.WithContext(ctx), &v)
}
