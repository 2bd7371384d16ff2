package apply

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/accessspec"
)

// planQuotas plans the quotas in the file, and then those that have left it.
func (p *planner) planQuotas() (items []*item) {
	removed := maps.Clone(p.record.quotas)
	for _, q := range p.file.quotas {
		items = append(items, p.planQuota(q))
		delete(removed, q.entity.String())
	}

	for _, name := range slices.Sorted(maps.Keys(removed)) {
		entry := removed[name]
		items = append(items, p.planQuota(quotaSpec{entity: accessspec.NewEntity(entry.User, entry.ClientID)}))
	}
	return items
}

// planQuota changes the limits that have changed in the file. A limit that an operator has changed or
// removed since then stays as it is, unless the run enforces the file.
func (p *planner) planQuota(q quotaSpec) *item {
	name, values := q.entity.String(), q.values()
	user, clientID := q.entity.Names()
	entry := cmp.Or(p.record.quotas[name], &quotaEntry{})
	changed := entry.changedKeys(values)

	it := &item{kind: kindQuota, name: name, previous: encodeEntry(p.record.quotas[name])}
	it.intent = encodeEntry(&quotaEntry{user, clientID, topicEntry{Values: entry.Values, Unconfirmed: changed}})
	if len(values) > 0 {
		it.final = encodeEntry(&quotaEntry{user, clientID, topicEntry{Values: values}})
	}

	change := accessspec.QuotaChange{Entity: q.entity, Values: map[accessspec.Key]float64{}}
	var descriptions []string
	for k := range accessspec.QuotaKeyCount {
		wanted, current := q.limits[k], p.cluster.quotas[q.entity][k]
		switch {
		case wanted == current:
		case slices.Contains(changed, k.String()) && wanted == 0:
			change.Values[k] = 0
			descriptions = append(descriptions, "remove "+k.String())
			it.removals = append(it.removals, "remove "+k.String())
		case slices.Contains(changed, k.String()) || p.enforces && wanted != 0:
			change.Values[k] = wanted
			descriptions = append(descriptions, fmt.Sprintf("set %s to %s", k, k.FormatLimit(wanted)))
		case wanted != 0 && current == 0:
			it.notef("%s is in the file but not in the cluster, and is not set again without --enforce", k)
		case wanted != 0:
			it.noteDifference(k.String(), k.FormatLimit(current),
				k.FormatLimit(wanted))
		}
	}

	if len(descriptions) > 0 {
		it.steps = []step{{
			changes: descriptions,
			run:     func(ctx context.Context, c *client.Client) error { return c.AlterQuota(ctx, change.ToAPI()) },
		}}
	}
	return it
}

// findUsersWithForeignQuota returns the users whose deletion would delete a limit that apply does not remove
// anyway.
func (p *planner) findUsersWithForeignQuota() map[string]bool {
	isInFile := map[accessspec.Entity]bool{}
	for _, q := range p.file.quotas {
		isInFile[q.entity] = true
	}

	users := map[string]bool{}
	for e, limits := range p.cluster.quotas { // any match decides, so order does not matter
		entry := cmp.Or(p.record.quotas[e.String()], &quotaEntry{})
		for k := range accessspec.QuotaKeyCount {
			if _, isRecorded := entry.Values[k.String()]; limits[k] != 0 && (isInFile[e] || !isRecorded) {
				users[e.User] = true
			}
		}
	}
	return users
}
