package source

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	iamFile = "bootstrap.servers = mock:1\nsecurity.protocol = SASL_SSL\nsasl.mechanism = AWS_MSK_IAM\n" +
		clientHandlerKey + " = " + iamHandler + "\n"
	iamJAAS = "sasl.jaas.config = software.amazon.msk.auth.iam.IAMLoginModule required "

	serverlessBroker = "boot-abc.c2.kafka-serverless.eu-west-1.amazonaws.com:9098"
	profiles         = "[default]\naws_access_key_id=DEFAULT\naws_secret_access_key=hunter2\n" +
		"[msk]\naws_access_key_id=MSK\naws_secret_access_key=hunter2\n[sso]\nsso_session=a\n"
)

func wantSignedWith(t *testing.T, config *Config, addr string, texts ...string) {
	t.Helper()
	payload, err := firstMessage(t, config, addr)
	must(t, err)

	for _, text := range texts {
		if !strings.Contains(payload, text) {
			t.Errorf("Authenticate(%s) = %s, want a payload with %s", addr, payload, text)
		}
	}
}

func TestIAMChoosesCredentials(t *testing.T) {
	testkit.IsolateAWS(t)
	wantKey := func(options, key string) {
		t.Helper()
		wantSignedWith(t, mustParse(t, iamFile+iamJAAS+options+";"), serverlessBroker, `"`+key+"/")
	}

	path := writeFile(t, profiles)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", path)
	wantKey("", "DEFAULT")

	t.Setenv("AWS_PROFILE", "msk")
	wantKey("", "MSK")

	t.Setenv("AWS_ACCESS_KEY_ID", "ENV")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "hunter2")
	wantKey("", "ENV")
	wantKey(`awsProfileName="default"`, "DEFAULT")

	config := mustParse(t, iamFile+iamJAAS+`awsProfileName="msk";`)
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(profiles, "MSK", "RENEWED")), 0o600))
	wantSignedWith(t, config, serverlessBroker, `"RENEWED/`)
}

func TestIAMFindsTheRegion(t *testing.T) {
	testkit.IsolateAWS(t)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, profiles))
	config := mustParse(t, iamFile+iamJAAS+";")

	_, err := firstMessage(t, config, "kafka.example.org:9098")
	wantSafeError(t, err, "set AWS_REGION")

	t.Setenv("AWS_REGION", "us-east-2")
	wantSignedWith(t, config, "kafka.example.org:9098", "/us-east-2/kafka-cluster/")
	wantSignedWith(t, config, serverlessBroker, "/eu-west-1/kafka-cluster/")
}

// The mock's session token consists of the parameters that it has received.
func TestIAMAssumesRole(t *testing.T) {
	testkit.IsolateAWS(t)
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `<AssumeRoleResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleResult>`+
			`<Credentials><AccessKeyId>ROLE</AccessKeyId><SecretAccessKey>s</SecretAccessKey>`+
			`<SessionToken>%s,%s,%s,%s</SessionToken><Expiration>2099-01-01T00:00:00Z</Expiration>`+
			`</Credentials></AssumeRoleResult></AssumeRoleResponse>`, r.FormValue("RoleArn"),
			r.FormValue("RoleSessionName"), r.FormValue("ExternalId"), r.Header.Get("Authorization"))
	}))
	defer mock.Close()

	t.Setenv("AWS_ENDPOINT_URL_STS", mock.URL)
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, profiles))
	role := iamFile + iamJAAS + `awsRoleArn="arn:aws:iam::1:role/a" `
	wantSignedWith(t, mustParse(t, role+";"), serverlessBroker,
		`"ROLE/`, "role/a,aws-msk-iam-auth,,", "Credential=DEFAULT/", "/us-east-1/sts/")

	role += `awsRoleSessionName="n" awsRoleExternalId="x" awsStsRegion="eu-north-1" ` +
		`awsRoleAccessKeyId="BASE" awsRoleSecretAccessKey="hunter2";`
	wantSignedWith(t, mustParse(t, role), serverlessBroker, `"ROLE/`, "role/a,n,x,", "=BASE/", "/eu-north-1/sts/")
}

func TestIAMErrorsNameTheOption(t *testing.T) {
	testkit.IsolateAWS(t)
	wantError := func(options, want string) {
		t.Helper()
		_, err := parseConfig([]byte(iamFile + iamJAAS + options))
		wantSafeError(t, err, want)
	}

	wantError(";", "set AWS_ACCESS_KEY_ID")
	wantError("awsProfileName=msk;", "awsProfileName: no AWS credentials file")

	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", writeFile(t, profiles))
	for options, want := range map[string]string{
		"awsProfileName=sso;":                             "under [sso]",
		"awsProfileName=\\\nsasl.password=hunter2":        "awsProfileName",
		"awsProfileName=msk awsRoleArn=a;":                "conflicts with awsRoleArn",
		"awsRoleArn=a awsRoleSecretAccessKey=hunter2;":    "awsRoleAccessKeyId",
		`awsRoleArn=a awsStsRegion="a.org/";`:             "awsStsRegion",
		"awsRoleSessionName=a;":                           "awsRoleSessionName",
		"awsDebugCreds=true;":                             "awsDebugCreds",
		";\n" + clientHandlerKey + "=com.example.Handler": clientHandlerKey,
	} {
		wantError(options, want)
	}

	t.Setenv("AWS_PROFILE", "sso")
	wantError(";", "under [sso]")
}
