package kubernetes

import (
	"fmt"
	"strings"
	"testing"
)

// listTopicSettings omits the columns for size and traffic, which change under load.
const listTopicSettings = mrctl + "topic list | awk '{ print $1, $2, $3, $4, $5 }'"

// certManagerCRD declares a kind of cert-manager without its schema, which make test-deploy checks.
const certManagerCRD = `---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]s.cert-manager.io}
spec:
  group: cert-manager.io
  scope: Namespaced
  names: {kind: %[1]s, plural: %[2]s}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// simulateCertManager creates the Secret of the chart's Certificate once that object exists.
func (c *Cluster) simulateCertManager(extraHosts ...string) {
	c.t.Helper()

	crds := fmt.Sprintf(certManagerCRD, "Certificate", "certificates") +
		fmt.Sprintf(certManagerCRD, "Issuer", "issuers")
	file := c.WriteFile("crds.yaml", crds)
	c.Run("kubectl apply -f " + file + "; kubectl wait --for=condition=Established -f " + file)

	c.CreateTLSSecret("unused", extraHosts...)
	c.Background(`kubectl wait certificate/multiraftd --for=create --timeout=5m
		name=$(kubectl get certificate multiraftd -o jsonpath={.spec.secretName})
		kubectl create secret generic $name --from-file=$SCRATCH/{ca.crt,tls.crt,tls.key}`)
}

// The examples for zones, TLS, users and external access work together, in a namespace with a quota.
// Later changes to topics and permissions are applied or refused.
func TestSecureRelease(t *testing.T) {
	t.Parallel()
	r := startReader(t, 3)
	r.Run("kubectl create quota memory --hard=limits.memory=64Gi")
	hosts := []string{"kafka-1.example.com", "kafka-2.example.com", "kafka-3.example.com"}
	r.simulateCertManager(hosts...)

	r.do(r.section("External access")[0])
	for _, heading := range []string{"Zones", "TLS", "Topics and users"} {
		r.follow(heading)
	}

	// The simulated certificate must have exactly the names that the chart requests.
	r.Run(`diff <(kubectl get certificate multiraftd -o jsonpath='{.spec.dnsNames[*]}' | xargs -n 1 | sort) \
		<(openssl x509 -in $SCRATCH/tls.crt -noout -text | grep -o 'DNS:[^,]*' | cut -c 5- | sort)`)
	r.mustContain(r.Run(mrctl+"node list -o json"), `"rack":"a"`, `"rack":"b"`, `"rack":"c"`)
	r.mustContain(r.Run(mrctl+"cluster status -o json"), `"authentication_required":true`)
	r.mustContain(r.Try("kubectl exec multiraftd-2 -- /multiraftd config show --config /rack/multiraftd.yaml").Stdout,
		hosts[1]+":9094")

	login := r.AdminLogin()
	login.Topic, login.User, login.Password = "orders", "shop", r.password("shop-password")
	load := r.StartLoad(login)
	checkPods := r.unchanged(listPodIDs)
	checkTopicChanges(r)
	checkPermissionChanges(r)
	checkPods()
	load.Verify()
}

func checkTopicChanges(r *reader) {
	r.t.Helper()

	checkTopics := r.unchanged(listTopicSettings)
	r.set("topics: [{name: orders, partitions: 6, retention: 1d}, {name: audit}]")
	r.mustFail(upgradeWithValues, "orders", "allowRecordDeletion")
	r.set("topics: [{name: orders, partitions: 6, retention: 7d}, {name: audit, retention: a fortnight}]")
	r.mustFail(upgradeWithValues, "audit", "a fortnight")
	checkTopics()

	r.set("topics: [{name: orders, partitions: 8, retention: 1d, allowRecordDeletion: true}, {name: audit}]")
	r.Run(upgradeWithValues)
	r.Run(mrctl + "topic list | grep -E '^orders +8 +3 +(24h|1d|1 day)'")
	r.Run(mrctl + "topic describe audit")
}

func checkPermissionChanges(r *reader) {
	r.t.Helper()

	const users = "auth: {users: [{name: shop, existingSecret: shop-password, read: [%s], write: [orders]}]}"
	r.Run(mrctl + "acl allow User:shop read topic:by-hand")
	r.set(fmt.Sprintf(users, "orders, audit"))
	r.Run(upgradeWithValues)
	r.mustContain(r.Run(mrctl+"acl list"), "audit")

	r.set(fmt.Sprintf(users, "orders"))
	r.set("topics: [{name: orders, partitions: 8, retention: 1d}]")
	r.Run(upgradeWithValues)
	r.Run(mrctl + "topic describe audit")
	acls := r.Run(mrctl + "acl list")
	if strings.Contains(acls, "audit") || strings.Contains(acls, "group:") || !strings.Contains(acls, "by-hand") {
		r.t.Errorf("ACLs after removing permissions:\n%s\nwant by-hand, and neither audit nor a consumer group", acls)
	}
}

// The external listener presents its own certificate, while the internal one serves plaintext.
func TestListenerSecurity(t *testing.T) {
	t.Parallel()
	r := startReader(t, 3)
	r.CreateTLSSecret("public-tls", "kafka-1.example.com", "kafka-2.example.com", "kafka-3.example.com")
	r.follow("External access")
	r.follow("Installing")

	r.Eventually("openssl s_client -connect multiraftd-1-external.$NAMESPACE.svc:9094 -CAfile $SCRATCH/ca.crt" +
		" -verify_hostname kafka-1.example.com -verify_return_error < /dev/null")
	r.Run(createLoadTopic)
	login := r.AdminLogin()
	login.TLS = nil
	r.StartLoad(login).Verify()
}

// An upgrade from the previous release with unchanged values keeps what an operator changed by hand.
// Afterwards, a permission that the previous chart granted can be revoked.
func TestUpgradeKeepsTopicsAndUsers(t *testing.T) {
	t.Parallel()
	t.Run("together", func(t *testing.T) { testUpgradeKeepsTopicsAndUsers(t, false) })
	t.Run("image first", func(t *testing.T) { testUpgradeKeepsTopicsAndUsers(t, true) })
}

func testUpgradeKeepsTopicsAndUsers(t *testing.T, newImageFirst bool) {
	t.Parallel()
	r := startReader(t, 3)
	tlsConfig := r.CreateTLSSecret("tls")
	r.Run("kubectl create secret generic password --from-literal=password=correct-horse-battery")

	const users = "auth: {users: [{name: shop, existingSecret: password, read: [%s], write: [load]}]}"
	r.set(`{tls: {existingSecret: tls}, auth: {enabled: true, admin: {existingSecret: password}},
		topics: [{name: load, partitions: 3, retention: 7d}]}`)
	r.set(fmt.Sprintf(users, "load, old"))
	r.do(r.section("External access")[0])
	r.Run(helmUpgrade("$PREVIOUS_CHART", "previous") + " --values $SCRATCH/values.yaml --wait-for-jobs")
	load := r.StartLoad(LoadOptions{TLS: tlsConfig, User: "shop", Password: "correct-horse-battery"})

	r.Run(mrctl + "topic alter load --retention 30d")
	checkTopic := r.unchanged(listTopicSettings + " | grep '^load '")
	checkACLs := r.unchanged(mrctl + "acl list")
	if newImageFirst {
		r.Run(helmUpgrade("$PREVIOUS_CHART", "1") + " --reuse-values --wait-for-jobs")
		r.Run(mrctl + "cluster finalize")
	}

	r.Run(helmUpgrade("$CHART", "1") + " --reuse-values --wait-for-jobs")
	checkRolledOut(t, r.Cluster, "1")
	r.runCronJob("sync")
	checkTopic()
	checkACLs()
	r.mustFail(mrctl + `cluster status -o json | grep '"authentication_required":true'`)

	// The values of the reader replace the reused ones. Repeating that upgrade changes nothing.
	checkPods := r.unchanged(listPodIDs)
	r.Run(upgradeWithValues)
	checkJobs := r.unchanged("kubectl get job -l app.kubernetes.io/component -o jsonpath={.items[*].metadata.uid}")
	r.Run(upgradeWithValues)
	checkPods()
	checkJobs()

	r.set(fmt.Sprintf(users, "load"))
	r.Run(upgradeWithValues)
	r.mustFail(mrctl + "acl list | grep old")
	checkTopic()
	load.Verify()
}
