package metadata

import (
	"fmt"
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func setRequestQuotas(percentage float64, entities ...accessspec.Entity) *metav1.ChangeAccess {
	c := new(metav1.ChangeAccess)
	for _, e := range entities {
		c.ClientQuotas = append(c.ClientQuotas,
			NewClientQuota(e, accessspec.Limits{accessspec.RequestPercentage: percentage}))
	}
	return c
}

func TestClientQuotasSurviveReopen(t *testing.T) {
	w := newAccessControlFixture(t)
	w.entryClusterVersion = raftcore.Version11
	entities := accessspec.Candidates("ada", "app")
	w.mustApplyCommand(changeUsersAndACLsCmd(setRequestQuotas(5, entities[:]...)))
	earlier := w.machine.State().Access()

	w.mustApplyCommand(changeUsersAndACLsCmd(setRequestQuotas(0, entities[0])))
	w.mustApplyCommand(changeUsersAndACLsCmd(setRequestQuotas(7, entities[1])))
	for range 2 {
		a := w.machine.State().Access()
		if limit, from := a.EffectiveQuota("ada", "app", accessspec.RequestPercentage); limit != 7 ||
			from != entities[1] ||
			len(a.ClientQuotas()) != 7 {
			t.Fatalf("EffectiveQuota() = %v from %v, among %v, want 7 from the second of 7", limit, from,
				a.ClientQuotas())
		}
		w.reopenStateMachine()
	}

	if got := earlier.QuotaLimit(entities[0], accessspec.RequestPercentage); got != 5 {
		t.Errorf("an earlier revision now has the limit %v, want 5", got)
	}
}

func TestClientQuotasAreValidated(t *testing.T) {
	a := newAccessControlFixture(t).machine.State().Access()
	user := accessspec.Entity{HasUser: true}
	var tooMany []accessspec.Entity
	for i := range ClientQuotasMax + 1 {
		tooMany = append(tooMany, accessspec.Entity{HasClientID: true, ClientID: fmt.Sprint(i)})
	}

	if err := a.validateChange(setRequestQuotas(1, user), raftcore.Version10); err == nil {
		t.Error("validateChange() = nil at version 10, want an error")
	}
	for name, c := range map[string]*metav1.ChangeAccess{
		"no entity":      setRequestQuotas(1, accessspec.Entity{}),
		"wildcard":       setRequestQuotas(1, accessspec.Entity{HasUser: true, User: "*"}),
		"NaN":            setRequestQuotas(math.NaN(), user),
		"too many":       setRequestQuotas(1, tooMany...),
		"user byte rate": {ClientQuotas: []*metav1.ClientQuota{NewClientQuota(user, accessspec.Limits{1})}},
	} {
		if err := a.validateChange(c, raftcore.Version11); err == nil {
			t.Errorf("validateChange(%s) = nil, want an error", name)
		}
	}
}
