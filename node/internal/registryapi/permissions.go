package registryapi

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
)

// resourceOf returns the resource whose ACLs apply to a subject. The empty subject stands for the
// global settings.
func resourceOf(subject string) acl.Resource {
	if subject == "" {
		return acl.ClusterResource
	}
	return acl.Resource{Kind: acl.Subject, Name: subject}
}

func (s *Service) authorize(ctx context.Context, op acl.Operation, subject string) error {
	return convertDenial(ctx, s.authorizer.May(ctx, op, resourceOf(subject)))
}

func (s *Service) authorizeRead(ctx context.Context, subject string) error {
	if subject == "" && !s.authorizer.Allows(ctx, acl.AlterConfigs, acl.ClusterResource) {
		return convertDenial(ctx, s.authorizer.MaySomeSubject(ctx, acl.Describe))
	}
	if subject == "" {
		return nil
	}
	return s.authorize(ctx, acl.Describe, subject)
}

func convertDenial(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	if denial, ok := errors.AsType[*access.DeniedError](err); ok && denial.ACLsMayBeStale {
		return unavailable(err)
	}
	if caller, _ := access.CallerFromContext(ctx); caller.IsAnonymous() {
		return registry.Errorf(http.StatusUnauthorized, "%v", err)
	}
	return registry.Errorf(registry.Forbidden, "%v", err)
}

// awaitCurrentACLs delays a request to a node that has just started or has lost the metadata
// leader, because some clients do not retry after status 503.
func (s *Service) awaitCurrentACLs(ctx context.Context) error {
	return retry(ctx, func() error {
		if s.authorizer.IsStaleFor(ctx) {
			return errStaleACLs
		}
		return nil
	})
}

// checkACLsCurrent must follow any use of Authorizer.Sees, which hides everything while ACLs are stale.
func (s *Service) checkACLsCurrent(ctx context.Context) error {
	return convertDenial(ctx, s.authorizer.CheckCurrent(ctx, acl.Resource{Kind: acl.Topic, Name: acl.AnyName}))
}

func (s *Service) filterReadable(
	ctx context.Context, versions iter.Seq[*registry.Version],
) (readable []*registry.Version, err error) {
	for v := range versions {
		if s.authorizer.Sees(ctx, resourceOf(v.Subject)) {
			readable = append(readable, v)
		}
	}
	return readable, s.checkACLsCurrent(ctx)
}

func (s *Service) mayReadAny(ctx context.Context, state snapshot, versions iter.Seq[*registry.Version]) bool {
	return state.IsReadable(versions, func(subject string) bool { return s.authorizer.Sees(ctx, resourceOf(subject)) })
}

// mayReadSchemaOf reports whether v or another version with the same ID and text is readable.
func (s *Service) mayReadSchemaOf(ctx context.Context, state snapshot, v *registry.Version) bool {
	return s.mayReadAny(ctx, state, func(yield func(*registry.Version) bool) {
		for other := range state.WithID(v.ID) {
			if other.Text == v.Text && !yield(other) {
				return
			}
		}
	})
}

// readableVersion returns a version of a readable subject, or one that such a subject references.
func (s *Service) readableVersion(
	ctx context.Context, state snapshot, subject string, number int, withDeleted bool,
) (*registry.Version, error) {
	v, err := state.Version(subject, number, withDeleted)
	if err == nil && s.mayReadAny(ctx, state, slices.Values([]*registry.Version{v})) {
		return v, nil
	}
	if denial := s.authorizeRead(ctx, subject); denial != nil {
		return nil, denial
	}
	return v, err
}

// readableSchema looks up an ID in a current state. A denial does not reveal the ID's subjects.
func (s *Service) readableSchema(
	ctx context.Context, state snapshot, id int, subject string,
) (*registry.Version, error) {
	v, err := state.Schema(id, subject, true)
	if err != nil || s.mayReadSchemaOf(ctx, state, v) {
		return v, err
	}
	if err := s.checkACLsCurrent(ctx); err != nil {
		return nil, err
	}

	caller, _ := access.CallerFromContext(ctx)
	err = fmt.Errorf("%s is not authorized to read schema %d: that requires the describe permission on a topic "+
		"or subject that uses the schema", caller.Principal(), id)
	s.authorizer.Note(access.Event{Who: caller, Act: fmt.Sprint("describe schema:", id), Decision: access.Refused,
		Why: err})
	return nil, convertDenial(ctx, err)
}

// authorizeReferences keeps a client from gaining access to a version by referencing it. Package
// registry reports the references that do not exist.
func (s *Service) authorizeReferences(ctx context.Context, state snapshot, body registry.Request) error {
	for _, ref := range body.References {
		_, err := s.readableVersion(ctx, state, ref.Subject, ref.Version, ref.Version != registry.Latest)
		if err != nil && !registry.IsNotFound(err) {
			return err
		}
	}
	return nil
}
