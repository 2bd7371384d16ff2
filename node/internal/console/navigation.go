package console

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
)

// navGroup is a labeled group of links in the navigation.
type navGroup struct {
	Label string
	Links []navLink
}

type navLink struct {
	Label, Path string
	// Current is the value of aria-current: "page" on the link's own page, "true" on its subpages,
	// and otherwise empty.
	Current string

	isShownTo func(*visitor) bool // nil means every visitor
	subpages  []string
}

func seesCluster(v *visitor) bool { return v.canListAllResources }
func seesData(v *visitor) bool    { return v.hasDataAndAdminAccess }
func seesClients(v *visitor) bool { return seesCluster(v) || access.UserFromContext(v.ctx) != "" }

func seesAccess(v *visitor) bool { return seesData(v) && v.authorizer.Sees(v.ctx, acl.ClusterResource) }

var navGroups = []navGroup{
	{"Cluster", []navLink{
		{Label: "Overview", Path: "/"},
		{Label: "Nodes", Path: "/node", isShownTo: seesCluster},
		{Label: "Traffic", Path: "/traffic"},
		{Label: "Replica moves", Path: "/moves", isShownTo: seesCluster},
	}},
	{"Data", []navLink{
		{Label: "Topics", Path: "/topics", subpages: []string{
			"/topic", "/tail", "/settings", "/edit-setting", "/add-partitions", "/delete-records", "/delete-topic",
			"/deleted", "/undelete-topic", "/append", "/trace", "/lead", "/record", "/matches", "/create",
		}},
		{Label: "Schemas", Path: "/schemas", isShownTo: seesData, subpages: []string{"/subject", "/register-schema"}},
		{Label: "Mirrors", Path: "/mirrors", isShownTo: seesCluster},
	}},
	{"Apps", []navLink{
		{Label: "Consumer groups", Path: "/groups", subpages: []string{"/group", "/reset", "/delete-group"}},
		{Label: "Queues", Path: "/queues", subpages: []string{
			"/queue", "/pause-queue", "/resume-queue", "/retry-queue", "/dead-records",
		}},
		{Label: "Transactions", Path: "/transactions", subpages: []string{"/transaction"}},
		{Label: "Clients", Path: "/clients", isShownTo: seesClients},
	}},
	{"Access", []navLink{
		{Label: "Users", Path: "/users", isShownTo: seesAccess, subpages: []string{
			"/create-user", "/set-password", "/set-groups", "/delete-user",
		}},
		{Label: "ACLs", Path: "/acls", isShownTo: seesAccess, subpages: []string{"/add-acl", "/remove-acl"}},
	}},
}

// navigationFor returns the links that the visitor may follow, and marks the one that leads to path.
func navigationFor(v *visitor, path string) (groups []navGroup) {
	for _, group := range navGroups {
		var links []navLink
		for _, link := range group.Links {
			if link.Path == path {
				link.Current = "page"
			} else if slices.Contains(link.subpages, path) {
				link.Current = "true"
			}

			if link.isShownTo == nil || link.isShownTo(v) {
				links = append(links, link)
			}
		}

		if len(links) > 0 {
			groups = append(groups, navGroup{group.Label, links})
		}
	}
	return groups
}
