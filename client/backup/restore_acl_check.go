package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// checkDenies asks the cluster whether it accepts the deny ACLs that the restore would add. A cluster refuses one
// that it could not enforce, such as one for a super user.
func (r *restoreRun) checkDenies(ctx context.Context, p *restorePlan, source *Access) error {
	target := p.access.target
	if target == nil {
		return nil
	}

	denies := p.access.denies
	if p.access.restoresUsers {
		denies = missingRules(slices.Concat(denies, source.Rules), target.Rules)
		denies = slices.DeleteFunc(denies, func(r Rule) bool { return !r.Deny })
	}

	err := r.checkDeniesApply(ctx, p, denies)
	switch {
	case err == nil || mayHaveSucceeded(err):
		return err
	case !r.options.NoProtection:
		return protectionObstacle(err, "this cluster refuses the deny ACLs")
	case errors.Is(err, client.NotAllowed):
		return &copyplan.Obstacle{Kind: copyplan.Users, Problem: err.Error(), Cause: err}
	}

	p.access.refusedDenies, err = r.findRefusedDenies(ctx, p, denies)
	return err
}

// findRefusedDenies checks the ACLs of each principal separately, because a refusal depends on the principal.
func (r *restoreRun) findRefusedDenies(ctx context.Context, p *restorePlan, denies []Rule) (refused []Rule, _ error) {
	byPrincipal := map[string][]Rule{}
	for _, rule := range denies {
		byPrincipal[rule.Principal] = append(byPrincipal[rule.Principal], rule)
	}

	for _, principal := range slices.Sorted(maps.Keys(byPrincipal)) {
		err := r.checkDeniesApply(ctx, p, byPrincipal[principal])
		r.progress.progressEventCount.Add(1)
		if err == nil {
			continue
		}
		if mayHaveSucceeded(err) {
			return nil, err
		}

		refused = append(refused, byPrincipal[principal]...)
		r.options.Note(fmt.Sprintf("the deny ACLs of %q are omitted: %v", principal, err))
	}
	return refused, nil
}

func (r *restoreRun) checkDeniesApply(ctx context.Context, p *restorePlan, denies []Rule) error {
	callCtx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	// The cluster reports AuthorizationOff last, and prepareAuthorization removes that obstacle.
	err := r.client.CheckACLs(callCtx, rulesToProto(denies))
	if err != nil && !errors.Is(err, client.AuthorizationOff) {
		return err
	}
	if !p.access.restoresUsers || !p.access.target.StrictACLs {
		return nil
	}

	isDenied := map[string]bool{}
	for _, rule := range denies {
		isDenied[rule.Principal] = true
	}

	for _, u := range r.manifest.Access.restorableUsers() {
		if isDenied["User:"+u.Name] && len(u.Groups) > 0 {
			if err := r.checkNoSuperUser(ctx, u); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkNoSuperUser returns an error if the user's restored groups would make it a super user.
func (r *restoreRun) checkNoSuperUser(ctx context.Context, u User) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	resp, err := r.client.ExplainAccess(ctx, &multiraftv1.ExplainAccessRequest{
		Principal: "User:" + u.Name, MemberOf: u.Groups, Operation: "describe", Kind: "cluster",
	})
	r.progress.progressEventCount.Add(1)
	if resp.GetAdmin() {
		return fmt.Errorf("the groups of user %q would make it a super user, to which no ACL applies: "+
			"first remove them from --admins on every node", u.Name)
	}
	return err
}

// prepareAuthorization lets a cluster that has authorization off accept the backup's ACLs.
func (r *restoreRun) prepareAuthorization(ctx context.Context, p *restorePlan) error {
	source, target := r.manifest.Access, p.access.target
	if !p.access.restoresUsers || !source.Preparing && len(source.Rules) == 0 ||
		!target.StrictACLs || target.Authorization || target.Preparing {
		return nil
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	if err := r.client.PrepareAuthorization(ctx); err != nil {
		return fmt.Errorf("cannot prepare authorization for the ACLs: %w", err)
	}
	r.adviseOnTarget("the cluster now prepares ACLs without enforcing them, and is unhealthy until you run: " +
		"mrctl cluster authorization on")
	return nil
}

// adviseOnTarget reports advice that applies only to the target cluster, unless that cluster is temporary.
func (r *restoreRun) adviseOnTarget(advice string) {
	if !r.options.IsTrial {
		r.options.Note(advice)
	}
}
