package main

import (
	"bytes"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	clusterResourceName = "kafka-cluster"
	userEntity          = "user"
	producerRateKey     = "producer_byte_rate"
	consumerRateKey     = "consumer_byte_rate"
)

// userNames returns the two users for which the script sets ACLs, quotas and credentials. The first
// call registers a cleanup that removes the users when the script ends.
func userNames(s *script) []string {
	names := []string{s.name("alice"), s.name("bob")}
	if !s.userCleanupRegistered {
		s.userCleanupRegistered = true
		s.cleanups = append(s.cleanups, func() { removeUsers(s, names) })
	}
	return names
}

func removeUsers(s *script, names []string) {
	acls := &kmsg.DeleteACLsRequest{Version: 1}
	quotas := &kmsg.AlterClientQuotasRequest{}
	for _, name := range names {
		acls.Filters = append(acls.Filters, aclFilterFor("User:"+name))
		quotas.Entries = append(quotas.Entries,
			quotaEntry(&name, kmsg.AlterClientQuotasRequestEntryOp{Key: producerRateKey, Remove: true},
				kmsg.AlterClientQuotasRequestEntryOp{Key: consumerRateKey, Remove: true}))
	}

	s.must(callExpectingSuccess(s.client, s.primaryBroker, acls))
	s.must(callExpectingSuccess(s.client, s.primaryBroker, quotas))
	for _, mechanism := range scramMechanisms {
		req := &kmsg.AlterUserSCRAMCredentialsRequest{}
		for _, name := range names {
			req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				Name:      name,
				Mechanism: mechanism.number,
			})
		}

		resp, err := call[kmsg.Response](s.client, s.primaryBroker, req)
		s.must(err)
		s.must(firstError(resp, kerr.ResourceNotFound))
	}
}

// aclFilterFor returns a filter that matches all ACLs of a principal.
func aclFilterFor(principal string) kmsg.DeleteACLsRequestFilter {
	return kmsg.DeleteACLsRequestFilter{
		ResourceType:        kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Principal:           &principal,
		Operation:           kmsg.ACLOperationAny,
		PermissionType:      kmsg.ACLPermissionTypeAny,
	}
}

func describeACLsRequest(version int16, f kmsg.DeleteACLsRequestFilter) *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{
		Version:             version,
		ResourceType:        f.ResourceType,
		ResourceName:        f.ResourceName,
		ResourcePatternType: f.ResourcePatternType,
		Principal:           f.Principal,
		Host:                f.Host,
		Operation:           f.Operation,
		PermissionType:      f.PermissionType,
	}
}

// pickACL returns a valid ACL for one of the script's users.
func pickACL(s *script) kmsg.CreateACLsRequestCreation {
	acl := kmsg.CreateACLsRequestCreation{
		ResourceType:        pick(s, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup),
		ResourceName:        s.name(pick(s, "orders", "orders.eu")),
		ResourcePatternType: pick(s, kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed),
		Principal:           "User:" + pick(s, userNames(s)...),
		Host:                pick(s, "*", "*", "192.0.2.1"),
		Operation: pick(s, kmsg.ACLOperationRead, kmsg.ACLOperationRead, kmsg.ACLOperationDescribe,
			kmsg.ACLOperationAll),
		PermissionType: pick(s, kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeAllow,
			kmsg.ACLPermissionTypeDeny),
	}

	switch s.rand.IntN(6) {
	case 0:
		acl.ResourceName = "*"
		acl.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
	case 1:
		acl.ResourceType = kmsg.ACLResourceTypeCluster
		acl.ResourceName = clusterResourceName
		acl.ResourcePatternType = kmsg.ACLResourcePatternTypeLiteral
		acl.Operation = pick(s, kmsg.ACLOperationAlter, kmsg.ACLOperationIdempotentWrite)
	}

	return acl
}

func sendRandomCreateACLs(s *script, version int16) {
	creations := randomList(s, func() kmsg.CreateACLsRequestCreation {
		acl := pickACL(s)
		if chance(s, 20) {
			switch s.rand.IntN(3) {
			case 0:
				acl.ResourceName = ""
			case 1:
				acl.ResourceType, acl.ResourceName = kmsg.ACLResourceTypeCluster, s.name("cluster")
			case 2:
				acl.Principal = s.name("no-type")
			}
		}
		return acl
	})

	creations = pickUsualOrUnusual(s, creations, slices.Repeat(creations, 2))
	s.send(s.routeToAnyBroker(), &kmsg.CreateACLsRequest{Version: version, Creations: creations})
	s.send(s.routeToAnyBroker(),
		describeACLsRequest(latestVersion(s, kmsg.DescribeACLs), aclFilterFor("User:"+pick(s, userNames(s)...))))
}

// addACLs creates some valid ACLs, so that later requests with ACL filters find matches.
func addACLs(s *script) {
	if !s.userCleanupRegistered || pick(s, true, false, false) {
		s.send(s.routeToAnyBroker(), &kmsg.CreateACLsRequest{
			Version:   latestVersion(s, kmsg.CreateACLs),
			Creations: []kmsg.CreateACLsRequestCreation{pickACL(s), pickACL(s), pickACL(s), pickACL(s)},
		})
	}
}

// pickACLFilter returns a filter that matches only ACLs of the script's users.
func pickACLFilter(s *script) kmsg.DeleteACLsRequestFilter {
	acl := pickACL(s)
	f := aclFilterFor(acl.Principal)
	f.ResourceType = pick(s, f.ResourceType, f.ResourceType, acl.ResourceType)
	f.ResourceName = pick(s, nil, &acl.ResourceName, new(s.name("orders.eu")))
	f.ResourcePatternType = pick(s, f.ResourcePatternType, kmsg.ACLResourcePatternTypeMatch, acl.ResourcePatternType)
	f.Host = pickUsualOrUnusual(s, nil, &acl.Host, new(""))
	f.Operation = pickUsualOrUnusual(s, f.Operation, acl.Operation)
	f.PermissionType = pickUsualOrUnusual(s, f.PermissionType, acl.PermissionType)
	return f
}

func sendRandomDescribeACLs(s *script, version int16) {
	addACLs(s)
	f := pickACLFilter(s)
	f.Principal = pick(s, f.Principal, nil)
	s.send(s.routeToAnyBroker(), describeACLsRequest(version, f))
}

func sendRandomDeleteACLs(s *script, version int16) {
	addACLs(s)
	s.send(s.routeToAnyBroker(), &kmsg.DeleteACLsRequest{
		Version: version,
		Filters: randomList(s, func() kmsg.DeleteACLsRequestFilter { return pickACLFilter(s) }),
	})
	s.send(s.routeToAnyBroker(),
		describeACLsRequest(latestVersion(s, kmsg.DescribeACLs), aclFilterFor("User:"+pick(s, userNames(s)...))))
}

// quotaEntry returns an AlterClientQuotas entry for a user, or for the default user quotas if user
// is nil.
func quotaEntry(user *string, ops ...kmsg.AlterClientQuotasRequestEntryOp) kmsg.AlterClientQuotasRequestEntry {
	return kmsg.AlterClientQuotasRequestEntry{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: userEntity, Name: user}},
		Ops:    ops,
	}
}

func sendRandomAlterClientQuotas(s *script, version int16) {
	req := &kmsg.AlterClientQuotasRequest{Version: version, ValidateOnly: chance(s, 40)}
	users := randomNames(s, func() string { return pick(s, userNames(s)...) })

	// Make a request that lists a user twice validate-only. Kafka would report an error for it but
	// still apply the first change, which could leave Kafka and multiraftd in different states.
	req.ValidateOnly = req.ValidateOnly || slices.Contains(s.nextRequestNotes, "duplicate")
	for _, user := range users {
		entry := quotaEntry(&user)
		for _, key := range randomNames(s, func() string {
			return pickUsualOrUnusual(s, pick(s, producerRateKey, consumerRateKey), "no_such_quota")
		}) {
			entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: chance(s, 25),
				Value: pickUsualOrUnusual(s, pick(s, 1024.0, 1e9), 1, 0, -1, 1.5, math.MaxFloat64)})
		}

		if req.ValidateOnly && chance(s, 30) {
			entry.Entity = pick(s, nil, slices.Repeat(entry.Entity, 2),
				[]kmsg.AlterClientQuotasRequestEntryEntity{{Type: "no-such-type", Name: &user}},
				[]kmsg.AlterClientQuotasRequestEntryEntity{{Type: userEntity, Name: new("")}},
				[]kmsg.AlterClientQuotasRequestEntryEntity{{Type: userEntity}})
		}

		req.Entries = append(req.Entries, entry)
	}

	s.send(s.routeToAnyBroker(), req)
	s.send(s.routeToAnyBroker(), &kmsg.DescribeClientQuotasRequest{
		Version: latestVersion(s, kmsg.DescribeClientQuotas),
	})
}

func sendRandomDescribeClientQuotas(s *script, version int16) {
	if !s.userCleanupRegistered {
		entry := quotaEntry(&userNames(s)[0], kmsg.AlterClientQuotasRequestEntryOp{Key: producerRateKey, Value: 2048})
		s.send(s.routeToAnyBroker(), &kmsg.AlterClientQuotasRequest{
			Entries: []kmsg.AlterClientQuotasRequestEntry{entry},
		})
	}

	req := &kmsg.DescribeClientQuotasRequest{Version: version, Strict: chance(s, 50)}
	for _, kind := range randomNames(s, func() string {
		return pickUsualOrUnusual(s, userEntity, "client-id", "ip", "no-such-type", "")
	}) {
		c := kmsg.DescribeClientQuotasRequestComponent{
			EntityType: kind,
			MatchType:  pick(s, kmsg.QuotasMatchTypeExact, kmsg.QuotasMatchTypeDefault, kmsg.QuotasMatchTypeAny),
		}
		if (c.MatchType == kmsg.QuotasMatchTypeExact) != chance(s, 10) {
			c.Match = new(pick(s, userNames(s)...))
		}
		req.Components = append(req.Components, c)
	}

	s.send(s.routeToAnyBroker(), req)
}

func sendRandomAlterCredentials(s *script, version int16) {
	req := &kmsg.AlterUserSCRAMCredentialsRequest{Version: version}
	for _, user := range randomNames(s, func() string { return pickUsualOrUnusual(s, pick(s, userNames(s)...), "") }) {
		mechanism := pick(s, scramMechanisms...)
		number := pickUsualOrUnusual(s, mechanism.number, 0, 3)
		if chance(s, 35) {
			req.Deletions = append(req.Deletions, kmsg.AlterUserSCRAMCredentialsRequestDeletion{
				Name:      user,
				Mechanism: number,
			})
			continue
		}

		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
			Name:      user,
			Mechanism: number,
			Iterations: pickUsualOrUnusual(s, pick[int32](s, scramIterations, 8192), scramIterations-1,
				16384, 16385, 0, -1),
			Salt:           []byte(scramSalt),
			SaltedPassword: bytes.Repeat([]byte{7}, mechanism.newHash().Size()),
		})
	}

	s.send(s.routeToAnyBroker(), req)
	s.send(s.routeToAnyBroker(), &kmsg.DescribeUserSCRAMCredentialsRequest{})
}

func sendRandomDescribeCredentials(s *script, version int16) {
	if !s.userCleanupRegistered {
		upsertion, err := scramMechanisms[0].upsertion(userNames(s)[0], loginPassword)
		s.must(err)
		s.send(s.routeToAnyBroker(), &kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{upsertion},
		})
	}

	req := &kmsg.DescribeUserSCRAMCredentialsRequest{Version: version}
	if !chance(s, 20) { // A null list selects all users.
		req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{}
		for _, name := range randomNames(s, func() string {
			return pickUsualOrUnusual(s, pick(s, userNames(s)...), s.name("missing"), "")
		}) {
			req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: name})
		}
	}

	s.send(s.routeToAnyBroker(), req)
}
