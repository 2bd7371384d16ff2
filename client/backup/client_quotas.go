package backup

import (
	"context"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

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

// addMissingClientQuotas restores the quotas of the users and client IDs that have none.
func (r *restoreRun) addMissingClientQuotas(
	ctx context.Context, a *Access, existing *multiraftv1.ListUsersResponse,
) error {
	exists := map[accessspec.Entity]bool{}
	for _, q := range existing.GetClientQuotas() {
		exists[accessspec.NewEntity(q.User, q.ClientId)] = true
	}

	for _, q := range a.ClientQuotas {
		if exists[accessspec.NewEntity(q.User, q.ClientID)] {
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
