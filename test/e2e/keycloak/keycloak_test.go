package keycloak

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

const (
	// passwordClient issues tokens for a password, which spares the tests a browser. Its ID is also
	// the audience of the nodes, so that its ID tokens differ from access tokens only in their type.
	passwordClient = "multiraftd"
	// shortLifetime is the lifetime of access tokens in the tests that wait for a renewal.
	shortLifetime = 20 * time.Second
	record        = "the first record"
)

// The subtests share one Keycloak, because it is slow to start.
func TestKeycloak(t *testing.T) {
	f := newFixture(t)
	f.createClient(t, passwordClient, object{"directAccessGrantsEnabled": true})
	for _, topic := range []string{"orders.eu", "orders.public", "news", "salaries"} {
		f.createTopic(t, topic)
	}
	f.run(t, asRoot, "mrctl acl allow 'User:*' read topic:orders.public; mrctl acl allow 'User:*' read topic:news")

	t.Run("ServiceAccount", f.testServiceAccount)
	t.Run("Subgroups", f.testSubgroups)
	t.Run("MissingGroups", f.testMissingGroups)
	t.Run("Console", f.testConsole)
	t.Run("LeakedToken", f.testLeakedToken)
	t.Run("LeakedSigningKey", f.testLeakedSigningKey)
	t.Run("IDToken", f.testIDToken)

	f.admin(t, http.MethodPut, realmPath, object{"accessTokenLifespan": shortLifetime.Seconds()})
	t.Run("LoginRenewal", f.testLoginRenewal)
	t.Run("RotationUnderMrctl", f.testRotationUnderMrctl)
	t.Run("RotationUnderJava", f.testRotationUnderJava)
}

func (f *fixture) createTopic(t *testing.T, topic string) {
	f.run(t, asRoot, "mrctl topic create --partitions 1 "+topic)
	f.produce(t, topic, record)
}

func (f *fixture) produce(t *testing.T, topic, value string) {
	f.run(t, asRoot, fmt.Sprintf("echo %s | mrctl produce %s", value, topic))
}

// Results of checkRead other than record.
const (
	denied       = "is not authorized"
	missingClaim = `claim "groups"`
)

// checkRead checks that the output of consuming a topic with a token contains want, and that the
// record is returned only if that is wanted.
func (f *fixture) checkRead(t *testing.T, token, topic, want string) {
	t.Helper()
	f.writeFile(t, "read.jwt", token)
	out, err := f.shell(t, nil, "mrctl --token-file read.jwt consume "+topic).CombinedOutput()
	if (err == nil) != (want == record) || !strings.Contains(string(out), want) {
		t.Errorf("mrctl consume %s = %v, %q, want %q", topic, err, out, want)
	}
}

func (f *fixture) accessToken(t *testing.T, user string) string {
	return f.requestTokens(t, realmPath, passwordClient, user).Access
}

func (f *fixture) testServiceAccount(t *testing.T) {
	topics := f.run(t, nil, f.page.Blocks(t, setupSection, "sh", 2)[1])
	if !strings.Contains(topics, "orders.eu") || strings.Contains(topics, "salaries") {
		t.Errorf("billing lists the topics\n%s\nwant orders.eu, and not salaries", topics)
	}
}

// accessCases has the permissions that follow from groupsByUser and the manual's ACLs.
var accessCases = []struct{ name, user, topic, want string }{
	{"allowed group", "ada", "orders.eu", record},
	{"subgroup of an allowed group", "erin", "orders.eu", record},
	{"subgroup with the name of an allowed group", "mark", "orders.eu", denied},
	{"super users", "alan", "salaries", record},
	{"subgroup with the name of the super users", "mark", "salaries", denied},
	{"denied group", "carl", "orders.eu", denied},
	{"subgroup of a denied group", "acme", "orders.eu", denied},
	{"only the default group", "newly", "orders.public", record},
	{"no group and a deny for some group", userWithoutGroups, "orders.public", missingClaim},
	{"no group and no deny", userWithoutGroups, "news", record},
}

func (f *fixture) testSubgroups(t *testing.T) {
	for _, c := range accessCases {
		t.Run(c.name, func(t *testing.T) { f.checkRead(t, f.accessToken(t, c.user), c.topic, c.want) })
	}
}

func (f *fixture) testMissingGroups(t *testing.T) {
	// A member of a denied group gains nothing from a client that lacks the groups mapper.
	f.createClient(t, "no-groups", object{
		"directAccessGrantsEnabled": true, "defaultClientScopes": []string{"basic", "profile"},
		"protocolMappers": []object{audienceMapper},
	})
	f.checkRead(t, f.requestTokens(t, realmPath, "no-groups", "carl").Access, "orders.public", missingClaim)

	// A new service account joins the default group, so its tokens have the claim.
	f.createClient(t, "reports", object{"serviceAccountsEnabled": true})
	f.writeFile(t, "reports.secret", secret)
	f.run(t, nil, strings.ReplaceAll(f.page.Blocks(t, setupSection, "sh", 2)[1], "billing", "reports"))
	f.checkRead(t, f.readFile(t, "token.jwt"), "orders.public", record)
}

// An ID token must be rejected even by a node that does not know the console's client ID.
func (f *fixture) testIDToken(t *testing.T) {
	f.restartNode(t, f.nodeFlags[:slices.Index(f.nodeFlags, "--console-url")])

	issued := f.requestTokens(t, realmPath, passwordClient, "ada")
	f.checkRead(t, issued.Access, "orders.eu", record)
	f.checkRead(t, issued.ID, "orders.eu", "ID token")
}

// signIn returns a browser with a console session.
func (f *fixture) signIn(t *testing.T, user string) *http.Client {
	browser, page := f.openLoginPage(t, f.consoleURL+"/sign-in")
	submitForm(t, browser, page, credentials(user))
	return browser
}

func (f *fixture) checkTopicPage(t *testing.T, browser *http.Client, topic string, want int) {
	t.Helper()
	page, err := readResponse(browser.Get(f.consoleURL + "/topic?name=" + topic))
	if page.Response == nil || page.StatusCode != want {
		t.Errorf("opening the page of %s: %v, want status %d", topic, err, want)
	}
}

// The console takes the groups from the ID token, and must reach the same decisions.
func (f *fixture) testConsole(t *testing.T) {
	for _, c := range accessCases {
		t.Run(c.name, func(t *testing.T) {
			want := http.StatusForbidden
			if c.want == record {
				want = http.StatusOK
			}
			f.checkTopicPage(t, f.signIn(t, c.user), c.topic, want)
		})
	}
}

// testLeakedToken follows docs/leaked-credentials.md.
func (f *fixture) testLeakedToken(t *testing.T) {
	const user = "lena"
	f.createUser(t, user, []string{"/payments"})
	f.logIn(t, user)
	leaked := f.run(t, nil, "mrctl token")
	f.checkRead(t, leaked, "orders.eu", record)

	// Signing out at the provider does not revoke an access token.
	f.admin(t, http.MethodPost, f.userPath(t, user)+"/logout", nil)
	f.checkRead(t, leaked, "orders.eu", record)

	block := manual.Read(t, docsDir+"leaked-credentials.md").Blocks(t, "Blocking a user name", "sh", 1)[0]
	f.run(t, asRoot, strings.ReplaceAll(block, "User:kiosk", "User:"+user))
	f.checkRead(t, leaked, "orders.eu", denied)
}

func (f *fixture) testLeakedSigningKey(t *testing.T) {
	key := f.rotateKey(t)
	forged := f.accessToken(t, "alan")
	f.checkRead(t, forged, "salaries", record)

	f.admin(t, http.MethodDelete, realmPath+"/components/"+key, nil)
	f.restartNode(t, f.nodeFlags)
	f.checkRead(t, forged, "salaries", "signing key")
	f.checkRead(t, f.accessToken(t, "alan"), "salaries", record)
}

// waitForExpiry returns when every access token that Keycloak has issued so far has expired.
func waitForExpiry(t *testing.T) {
	expiry := time.Now().Add(shortLifetime + time.Second)
	testkit.Eventually(t, "the tokens have expired", func() bool { return time.Now().After(expiry) })
}

func (f *fixture) testLoginRenewal(t *testing.T) {
	f.logIn(t, "ada")
	first := f.run(t, nil, "mrctl token")

	waitForExpiry(t)
	f.checkRead(t, first, "orders.eu", "expired")
	if out := f.run(t, nil, "mrctl consume orders.eu"); !strings.Contains(out, record) {
		t.Errorf("mrctl consume after the first token has expired = %q, want %q", out, record)
	}

	// The renewals stop when the session at the provider ends.
	f.admin(t, http.MethodPost, f.userPath(t, "ada")+"/logout", nil)
	waitForExpiry(t)
	out, err := f.shell(t, nil, "mrctl consume orders.eu").CombinedOutput()
	if err == nil || !strings.Contains(string(out), "mrctl login") {
		t.Errorf("mrctl consume after the session has ended = %v, %q, want advice to log in", err, out)
	}
}

func (f *fixture) testRotationUnderMrctl(t *testing.T) {
	f.logIn(t, "ada")
	f.checkRotation(t, "orders.mrctl", "mrctl consume --follow orders.mrctl")
}

func (f *fixture) testRotationUnderJava(t *testing.T) {
	options := f.page.Blocks(t, "Tokens in Java", "text", 2)
	jvmOption, privateCA := strings.TrimSpace(options[0]), strings.TrimSpace(options[1])
	local := strings.NewReplacer("SECRET", secret, ";", " "+privateCA+";")
	f.writeFile(t, "client.properties", local.Replace(f.page.Blocks(t, "Tokens in Java", "properties", 1)[0]))

	f.checkRotation(t, "orders.java", fmt.Sprintf("java %s %s -cp '%s/kafka/java/*' "+
		"org.apache.kafka.tools.consumer.ConsoleConsumer --bootstrap-server %s --command-config client.properties "+
		"--topic orders.java --group orders.billing --from-beginning", quickJVM, jvmOption, f.bin, f.kafkaAddr))
}

// checkRotation rotates the signing key under a running consumer, which is the first client to
// present a token with the new key.
func (f *fixture) checkRotation(t *testing.T, topic, command string) {
	f.createTopic(t, topic)
	auditedBefore := f.readFile(t, "audit.log")
	consumer := f.start(t, command)
	consumer.waitFor(t, record)

	f.rotateKey(t)
	waitForExpiry(t)
	f.produce(t, topic, "the second record")
	consumer.waitFor(t, record+"\n.*the second record\n")

	for line := range strings.Lines(strings.TrimPrefix(f.readFile(t, "audit.log"), auditedBefore)) {
		if strings.Contains(line, `"decision":"refused"`) {
			t.Errorf("the node has refused a request during the rotation: %s", line)
		}
	}
}
