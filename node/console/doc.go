// Package console is the web console that a node serves at / on its HTTP address. It shows the
// cluster's health with commands to fix problems, and shows and manages topics, records, consumer
// groups, users and ACLs.
//
//	browser --> Console --> authenticate --> cached results --> pages/*.html
//	                                     \--> Services.Inside (authorized like any client call)
//
// A page must not wait for a node that is down. Results that require other nodes are therefore
// cached (cache.go): a page shows the latest result with its age, and triggers a refresh in the
// background. Without page views, no other node is queried. The console samples only local state
// periodically (history.go), so that it can show recent events afterward.
//
// All visitors share the cached results, and each page omits what its visitor may not see. Record
// reads and all changes run as the visitor, under the same ACLs, limits and quotas as any client.
//
// An administrative action is a formAction (form.go): one URL that shows a form and executes it.
//
// The only script, static/page.js, refreshes a page in place and polls the live tail. Everything
// else works without JavaScript.
package console
