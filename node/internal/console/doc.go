// Package console is the web console that a node serves at / on its HTTP address. It shows the
// cluster's health, with commands to fix problems, and its nodes, transactions and replica moves.
// It also shows and manages topics, records, consumer groups, users and ACLs.
//
//	browser --> Console --> authenticate --> cached results --> pages/*.html
//	                                     \--> Services.Inside (authorized like any client call)
//
// A page must not wait for a node that is down. Results that require other nodes are therefore
// cached (cache.go): a page shows the latest result with its age, and triggers a refresh in the
// background. The console also samples this node's own state periodically, for the recent events
// (history.go). While no page is viewed, its only query to other nodes is a small one for the
// charts (sampler.go).
//
// All visitors share the cached results, and each page omits what its visitor may not see. Record
// reads and all changes run as the visitor, under the same ACLs, limits and quotas as any client.
//
// Each administrative action is a formAction (actions.go): one URL that shows a form on GET and
// executes the action on POST. Every action is offered only to a visitor with its permission, acts
// once for each displayed form (submissions.go), and shows a refused form again with its input.
//
// "Sign in" is a link, and an expired page uses the header Refresh, because the policy form-action
// 'self' blocks a redirect to the provider after a form. The callback starts another sign-in only
// when the user reloads the page "No permission", so that a wrong setting shows an error and does
// not loop. Only a password login may change its password, because a password would outlast the
// certificate or token that set it.
//
// The only script, static/page.js, refreshes a page in place, continues a record search, selects
// all dead records of a page, and polls for new records on the live tail page. Everything else works
// without JavaScript.
package console
