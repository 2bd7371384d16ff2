package admin

import (
	"context"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// AlterQuota sets or removes limits of a user, a client ID or both.
func (s *AccessAdmin) AlterQuota(
	ctx context.Context, req *multiraftv1.AlterQuotaRequest,
) (*multiraftv1.AlterQuotaResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	c, err := accessspec.ParseQuotaChange(req.GetQuota())
	if err != nil {
		return nil, reason.InvalidField("quota", "%v", err)
	}
	if err := s.checkQuotaChange(c); err != nil {
		return nil, err
	}

	// The byte rates of a user are part of the user's record, and the audit log shows them in that form.
	if changesOnlyUserRecord(c) {
		resp, err := s.AlterUser(ctx, byteRateChange(c))
		return &multiraftv1.AlterQuotaResponse{Revision: resp.GetRevision()}, err
	}

	return runAccessChangeOnLeader(ctx, s, req,
		func(ctx context.Context, h *dispatch.ReplicaHandle) (*multiraftv1.AlterQuotaResponse, error) {
			before, err := s.commitAccessChange(ctx, h, func(a *metadata.Access) (*metav1.ChangeAccess, error) {
				return buildQuotaChange(a, c)
			})
			if err != nil {
				return nil, err
			}
			return &multiraftv1.AlterQuotaResponse{Revision: before.Revision() + 1}, nil
		})
}

func (s *AccessAdmin) checkQuotaChange(c accessspec.QuotaChange) error {
	return request.ClientError(s.deps.Backend, metadata.ValidateQuotaEntity(c.Entity, s.deps.Backend.Version()))
}

func changesOnlyUserRecord(c accessspec.QuotaChange) bool {
	for k := range c.Values { // the order does not matter
		if !k.IsByteRate() {
			return false
		}
	}
	return !c.HasClientID
}

// byteRateChange returns the change to the user's record, for an entity without a client ID.
func byteRateChange(c accessspec.QuotaChange) *multiraftv1.AlterUserRequest {
	produce, setsProduce := c.Values[accessspec.ProducerByteRate]
	consume, setsConsume := c.Values[accessspec.ConsumerByteRate]
	return &multiraftv1.AlterUserRequest{Name: c.User, Partly: true, Quota: &multiraftv1.UserQuota{
		AppendBytes:  uint64(produce),
		AppendsAsAll: setsProduce && produce == 0,
		ReadBytes:    uint64(consume),
		ReadsAsAll:   setsConsume && consume == 0,
	}}
}

func buildQuotaChange(a *metadata.Access, c accessspec.QuotaChange) (change *metav1.ChangeAccess, err error) {
	change = new(metav1.ChangeAccess)
	limits := metadata.LimitsOfQuota(a.ClientQuota(c.Entity))
	changesUser := false
	for k := range accessspec.QuotaKeyCount {
		if value, ok := c.Values[k]; ok && c.IsInUserRecord(k) {
			changesUser = true
		} else if ok {
			limits[k] = value
		}
	}

	if changesUser {
		if change, err = buildUserUpsert(a, byteRateChange(c)); err != nil {
			return nil, err
		}
	}
	change.ClientQuotas = []*metav1.ClientQuota{metadata.NewClientQuota(c.Entity, limits)}
	return change, nil
}

// quotaDeletions returns the changes that delete the client quotas of a user.
func quotaDeletions(a *metadata.Access, user string) (deletions []*metav1.ClientQuota) {
	for _, q := range a.ClientQuotas() {
		if q.GetUser() == user {
			deletions = append(deletions, metadata.NewClientQuota(metadata.EntityOfQuota(q), accessspec.Limits{}))
		}
	}
	return deletions
}

func toAPIClientQuotas(a *metadata.Access) (all []*multiraftv1.ClientQuota) {
	for _, q := range a.ClientQuotas() {
		all = append(all, &multiraftv1.ClientQuota{
			User: q.User, ClientId: q.ClientId, Limits: metadata.LimitsOfQuota(q).ByName(),
		})
	}
	return all
}
