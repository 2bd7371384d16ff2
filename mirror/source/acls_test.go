package source

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
)

func TestProtectionOf(t *testing.T) {
	empty := kmsg.NewPtrDescribeACLsResponse()
	listed := &kmsg.DescribeACLsResponse{Resources: make([]kmsg.DescribeACLsResponseResource, 1)}
	tagged := func(isOn int64) *kmsg.DescribeACLsResponse {
		resp := &kmsg.DescribeACLsResponse{Resources: listed.Resources}
		kafkatag.Authorization.SetInt(&resp.UnknownTags, isOn)
		return resp
	}

	for name, c := range map[string]struct {
		resp                      *kmsg.DescribeACLsResponse
		err                       error
		isMultiraftd, isAnonymous bool
		wantEnforced              bool
	}{
		"Kafka without authorizer": {err: kerr.SecurityDisabled},
		"Kafka without ACLs":       {resp: empty, isAnonymous: true, wantEnforced: true},
		"denied":                   {err: kerr.ClusterAuthorizationFailed, isAnonymous: true, wantEnforced: true},
		"not offered, with login":  {err: ErrNotOffered, wantEnforced: true},
		"not offered, anonymous":   {err: ErrNotOffered, isAnonymous: true},
		"on":                       {resp: tagged(1), isMultiraftd: true, wantEnforced: true},
		"off":                      {resp: tagged(0), isMultiraftd: true},
		"untagged, open":           {resp: empty, isMultiraftd: true, isAnonymous: true},
		"untagged, with login":     {resp: empty, isMultiraftd: true, wantEnforced: true},
		"untagged, with ACLs":      {resp: listed, isMultiraftd: true, isAnonymous: true, wantEnforced: true},
	} {
		got, err := protectionOf(c.resp, c.err, c.isMultiraftd, c.isAnonymous)
		if err != nil || got.IsEnforced != c.wantEnforced {
			t.Errorf("protectionOf(%s) = %+v, %v, want IsEnforced = %t", name, got, err, c.wantEnforced)
		}
	}

	if _, err := protectionOf(nil, kerr.RequestTimedOut, false, true); err == nil {
		t.Error("protectionOf(timeout) succeeded, want an error")
	}
}
