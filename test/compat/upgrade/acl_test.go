package upgrade

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	firstACLClusterVersion     = 5
	firstIPRangeClusterVersion = 8
)

func (r release) hasACLsWithoutIPRanges() bool {
	return r.clusterVersion >= firstACLClusterVersion && r.clusterVersion < firstIPRangeClusterVersion
}

// addIPRangeACLOnOldRelease stores an allow ACL whose host is a CIDR range. The earlier release
// accepts such an ACL but never applies it to any client. The returned function checks that the ACL
// still grants nothing after the upgrade.
func (r *upgradeCluster) addIPRangeACLOnOldRelease() (verifyInactive func()) {
	if !r.oldRelease.hasACLsWithoutIPRanges() {
		return func() {}
	}

	rule := []string{"User:ada", "read", "topic:t", "--from", "10.0.0.0/8"}
	add := r.MrctlCommand(r.ctx, append([]string{"acl", "allow"}, rule...)...)
	if out, err := add.CombinedOutput(); err == nil || !strings.Contains(string(out), "requires cluster version 8") {
		r.t.Errorf("mrctl acl allow with a CIDR range on the old release = %v, want a failure with \"requires "+
			"cluster version 8\":\n%s", err, out)
	}

	r.must(r.earlierMrctl(append([]string{"acl", "allow"}, rule...)...).Run())
	return func() {
		out, err := r.MrctlCommand(r.ctx, "acl", "explain", "User:ada", "read", "topic:t", "--from", "10.0.0.1").
			CombinedOutput()
		health := r.runMrctl("", "cluster", "health")
		if err == nil || !strings.Contains(string(out), "no ACL allows") ||
			!strings.Contains(health, "an ACL never matches") {
			r.t.Errorf("mrctl acl explain for the old release's CIDR ACL = %v, want a failure with \"no ACL "+
				"allows\", and \"an ACL never matches\" in cluster health:\n%s%s", err, out, health)
		}
		r.runMrctl("", append([]string{"acl", "remove"}, rule...)...)
	}
}

// verifyIPRangeACLIsRejected sends a Kafka CreateAcls request with two ACLs, before the upgrade is
// finalized. It checks that the ACL whose host is a CIDR range is refused, and that the ACL with a
// single IP address is created.
func (r *upgradeCluster) verifyIPRangeACLIsRejected() {
	if !r.oldRelease.hasACLsWithoutIPRanges() {
		return
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]))
	r.must(err)
	defer cl.Close()

	req := kmsg.NewPtrCreateACLsRequest()
	for _, host := range []string{"10.0.0.0/8", "10.0.0.1"} {
		req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
			ResourceType:        kmsg.ACLResourceTypeTopic,
			ResourceName:        "t",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
			Principal:           "User:bob",
			Host:                host,
			Operation:           kmsg.ACLOperationRead,
			PermissionType:      kmsg.ACLPermissionTypeDeny,
		})
	}

	resp, err := req.RequestWith(r.ctx, cl.SeedBrokers()[0])
	r.must(err)
	list := r.runMrctl("", "acl", "list", "User:bob")
	if resp.Results[0].ErrorCode != kerr.UnsupportedVersion.Code || resp.Results[1].ErrorCode != 0 ||
		strings.Count(list, "\n") != 1 {
		r.t.Errorf("CreateAcls(CIDR range, single IP) before finalizing = %+v, want UNSUPPORTED_VERSION, "+
			"success and 1 ACL in:\n%s", resp.Results, list)
	}
}
