package source

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

// Protection describes the access control of the source.
type Protection struct {
	// IsEnforced is false only if the source is known to be open to all its clients.
	IsEnforced bool
	// AdmitsAnonymous is true only if the source is known to accept clients without credentials.
	AdmitsAnonymous bool
	// IsMultiraftd is true if the source's ACLs have the meaning that they have here.
	IsMultiraftd bool
	// HasStrictACLs is true for a multiraftd source with raftcore.FeatureStrictACLs.
	HasStrictACLs bool
	ACLs          []kmsg.DescribeACLsResponseResource
	// GroupMembers holds the stored members of each Group: principal. It is nil unless the source reports them,
	// as multiraftd does since 0.7.0.
	GroupMembers map[string][]string
	// Refusal is why the source does not list its ACLs, or nil.
	Refusal error
}

// ReadProtection finds out whether the source enforces ACLs, and lists them.
func (s *Cluster) ReadProtection(ctx context.Context, m *Metadata) (Protection, error) {
	resp, err := s.describeACLs(ctx)
	p, err := protectionOf(resp, err, m.isMultiraftd(), isAnonymous(s.Client))
	p.IsMultiraftd = m.isMultiraftd()
	return p, err
}

// protectionOf interprets the result of DescribeAcls.
func protectionOf(resp *kmsg.DescribeACLsResponse, err error, isMultiraftd, isAnonymous bool) (Protection, error) {
	switch {
	case errors.Is(err, kerr.SecurityDisabled):
		return Protection{}, nil
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return Protection{IsEnforced: true, Refusal: err}, nil
	case errors.Is(err, ErrNotOffered): // a managed service has its own access control, which needs a login
		return Protection{IsEnforced: !isAnonymous, Refusal: err}, nil
	case err != nil:
		return Protection{}, err
	}

	p := Protection{IsEnforced: true, AdmitsAnonymous: isAnonymous, ACLs: resp.Resources}
	if isOn, ok := kafkatag.Authorization.Int(&resp.UnknownTags); ok {
		p.IsEnforced = isOn != 0
		p.AdmitsAnonymous = !kafkatag.AuthenticationRequired.IsIn(&resp.UnknownTags)
		p.HasStrictACLs = kafkatag.StrictACLs.IsIn(&resp.UnknownTags)
	} else if isMultiraftd {
		// Without the tag, only an anonymous request that succeeds without any ACL proves an open cluster.
		p.IsEnforced = !isAnonymous || len(resp.Resources) > 0
	}

	if p.GroupMembers, err = kafkatag.GroupMembers.Lists(&resp.UnknownTags); err != nil {
		return Protection{}, fmt.Errorf("decode the source's groups of users: %w", err)
	}
	return p, nil
}

// ListACLs returns all ACLs of the source, and whether it has raftcore.FeatureStrictACLs.
func (s *Cluster) ListACLs(ctx context.Context) (_ []kmsg.DescribeACLsResponseResource, isStrict bool, _ error) {
	resp, err := s.describeACLs(ctx)
	if err != nil {
		return nil, false, err
	}
	return resp.Resources, kafkatag.StrictACLs.IsIn(&resp.UnknownTags), nil
}

func (s *Cluster) describeACLs(ctx context.Context) (*kmsg.DescribeACLsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType = kmsg.ACLResourceTypeAny
	req.ResourcePatternType = kmsg.ACLResourcePatternTypeAny
	req.Operation = kmsg.ACLOperationAny
	req.PermissionType = kmsg.ACLPermissionTypeAny
	kafkatag.Authorization.Mark(&req.UnknownTags)
	kafkatag.SubjectACLs.Mark(&req.UnknownTags)

	resp, err := req.RequestWith(ctx, s.Client)
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("list the source's ACLs: %w", markNotOffered(err))
	}
	return resp, nil
}
