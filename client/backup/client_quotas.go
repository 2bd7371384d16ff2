package backup

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/internal/quotaspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// clientQuotaMinClusterVersion is the first cluster version that supports a ClientQuota.
const clientQuotaMinClusterVersion = 11

// ClientQuota holds the limits of a user, a client ID or both. An empty name stands for the default, and
// a nil name is not part of the quota.
type ClientQuota struct {
	User     *string            `json:"user,omitempty"`
	ClientID *string            `json:"client_id,omitempty"`
	Limits   map[string]float64 `json:"limits"` // by Kafka's names, such as request_percentage
}

func clientQuotasFromProto(quotas []*multiraftv1.ClientQuota) (all []ClientQuota) {
	for _, q := range quotas {
		all = append(all, ClientQuota{q.User, q.ClientId, q.GetLimits()})
	}
	return all
}

// hasClientQuotas reports whether m needs indexFormatVersion, because earlier releases would take the
// quotas for corruption.
func (m *Manifest) hasClientQuotas() bool {
	has := func(a *Access) bool { return a != nil && len(a.ClientQuotas) > 0 }
	return has(m.Access) || slices.ContainsFunc(m.Points, func(p Point) bool { return has(p.Access) })
}

// addMissingClientQuotas restores the quotas of the users and client IDs that have none.
func (r *restoreRun) addMissingClientQuotas(
	ctx context.Context, a *Access, existing *multiraftv1.ListUsersResponse,
) error {
	exists := map[quotaspec.Entity]bool{}
	for _, q := range existing.GetClientQuotas() {
		exists[quotaspec.NewEntity(q.User, q.ClientId)] = true
	}

	for _, q := range a.ClientQuotas {
		if exists[quotaspec.NewEntity(q.User, q.ClientID)] {
			continue
		}

		callCtx, cancel := withTimeout(ctx, r.options.Timeout)
		err := r.client.AlterQuota(callCtx,
			&multiraftv1.ClientQuota{User: q.User, ClientId: q.ClientID, Limits: q.Limits})
		cancel()
		if err != nil {
			return err
		}
		r.progress.progressEventCount.Add(1)
	}
	return nil
}
