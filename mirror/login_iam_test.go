package mirror

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

const mskRegion, mskKeyID, mskSecretKey, mskSessionToken = "eu-west-1", "AKID", "a/secret+key", "a/session+token="

// serverlessVersions holds the highest versions that MSK Serverless listed in 2022, as published in
// tchiotludo/akhq#1113. The service lacks DescribeLogDirs, and authorizes only with IAM policies.
var serverlessVersions = map[kmsg.Key]int16{
	kmsg.Fetch: 12, kmsg.ListOffsets: 6, kmsg.Metadata: 11, kmsg.OffsetFetch: 7, kmsg.FindCoordinator: 3,
	kmsg.DescribeGroups: 5, kmsg.ListGroups: 4, kmsg.SASLHandshake: 1, kmsg.ApiVersions: 3,
	kmsg.OffsetForLeaderEpoch: 4,
	// These two are assumed.
	kmsg.DescribeConfigs: 4, kmsg.SASLAuthenticate: 2,
}

// mockMSK is one connection to an imitation of MSK Serverless. It verifies the IAM login, refuses to
// describe a broker, and forwards the other requests to a node.
type mockMSK struct {
	mechanism  string
	isLoggedIn bool
}

func startMockMSK(t *testing.T, nodeAddr string) (addr string) {
	network := testkit.NetworkOf(t)
	listener, err := network.Listen("127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, listener.Close()) })

	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() {
				defer conn.Close()

				// The dial fails only while the test ends.
				if node, err := network.Dial(t.Context(), nodeAddr); err == nil {
					defer node.Close()
					new(mockMSK).serve(t, conn, node)
				}
			}()
		}
	}()
	return listener.Addr().String()
}

func (m *mockMSK) serve(t *testing.T, conn, node net.Conn) {
	for frame := mirrortest.ReadKafkaFrame(conn); frame != nil; frame = mirrortest.ReadKafkaFrame(conn) {
		reader := kbin.Reader{Src: frame}
		req := kmsg.RequestForKey(reader.Int16())
		req.SetVersion(reader.Int16())
		reply := kbin.AppendInt32(nil, reader.Int32())
		reader.NullableString()
		if req.IsFlexible() {
			kmsg.SkipTags(&reader)
		}
		if err := req.ReadFrom(reader.Src); err != nil {
			t.Errorf("decode a request: %v", err)
			return
		}

		switch resp := m.respond(req); {
		case resp != nil:
			resp.SetVersion(req.GetVersion())
			if resp.IsFlexible() && resp.Key() != int16(kmsg.ApiVersions) {
				reply = append(reply, 0)
			}
			reply = resp.AppendTo(reply)
		case !m.isLoggedIn:
			t.Errorf("received %s before a login", kmsg.NameForKey(req.Key()))
			return
		default:
			if _, err := node.Write(kbin.AppendBytes(nil, frame)); err != nil {
				return
			}
			if reply = mirrortest.ReadKafkaFrame(node); reply == nil {
				return
			}
		}

		if _, err := conn.Write(kbin.AppendBytes(nil, reply)); err != nil {
			return
		}
	}
}

// respond returns nil for a request that the node handles.
func (m *mockMSK) respond(req kmsg.Request) kmsg.Response {
	switch req := req.(type) {
	case *kmsg.ApiVersionsRequest:
		resp := kmsg.NewPtrApiVersionsResponse()
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.Produce), MaxVersion: 9}}
		for key, version := range serverlessVersions {
			resp.ApiKeys = append(resp.ApiKeys,
				kmsg.ApiVersionsResponseApiKey{ApiKey: int16(key), MaxVersion: version})
		}
		return resp
	case *kmsg.SASLHandshakeRequest:
		m.mechanism = req.Mechanism
		return kmsg.NewPtrSASLHandshakeResponse()
	case *kmsg.SASLAuthenticateRequest:
		resp := kmsg.NewPtrSASLAuthenticateResponse()
		err := verifyIAMLogin(m.mechanism, req.SASLAuthBytes)
		m.isLoggedIn = err == nil
		if err != nil {
			resp.ErrorCode, resp.ErrorMessage = kerr.SaslAuthenticationFailed.Code, new(err.Error())
		} else if m.mechanism == "AWS_MSK_IAM" {
			resp.SASLAuthBytes = []byte(`{"version":"2020_10_22","request-id":"1"}`)
		}
		return resp
	case *kmsg.DescribeConfigsRequest:
		if req.Resources[0].ResourceType == kmsg.ConfigResourceTypeBroker {
			refusal := kmsg.DescribeConfigsResponseResource{ErrorCode: kerr.ClusterAuthorizationFailed.Code}
			return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{refusal}}
		}
	}
	return nil
}

// verifyIAMLogin follows the description of the signature in the README of aws-msk-iam-auth.
func verifyIAMLogin(mechanism string, message []byte) error {
	host, query, err := decodeIAMLogin(mechanism, message)
	if err != nil {
		return err
	}

	scope := []string{time.Now().UTC().Format("20060102"), mskRegion, "kafka-cluster", "aws4_request"}
	signed := url.Values{
		"Action": {"kafka-cluster:Connect"}, "X-Amz-Algorithm": {"AWS4-HMAC-SHA256"},
		"X-Amz-Credential": {mskKeyID + "/" + strings.Join(scope, "/")}, "X-Amz-Date": {query("X-Amz-Date")},
		"X-Amz-Expires": {"900"}, "X-Amz-Security-Token": {mskSessionToken}, "X-Amz-SignedHeaders": {"host"},
	}
	for name, want := range signed {
		if query(name) != want[0] {
			return fmt.Errorf("wrong %s", name)
		}
	}

	request := fmt.Appendf(nil, "GET\n/\n%s\nhost:%s\n\nhost\n%x", signed.Encode(), host, sha256.Sum256(nil))
	toSign := fmt.Sprintf("AWS4-HMAC-SHA256\n%s\n%s\n%x",
		query("X-Amz-Date"), strings.Join(scope, "/"), sha256.Sum256(request))
	signature := []byte("AWS4" + mskSecretKey)
	for _, part := range slices.Concat(scope, []string{toSign}) {
		mac := hmac.New(sha256.New, signature)
		mac.Write([]byte(part))
		signature = mac.Sum(nil)
	}

	if query("X-Amz-Signature") != fmt.Sprintf("%x", signature) {
		return errors.New("wrong signature")
	}
	return nil
}

// decodeIAMLogin returns the host that the client must have signed, and the login's parameters.
func decodeIAMLogin(mechanism string, message []byte) (host string, query func(string) string, err error) {
	if mechanism == "AWS_MSK_IAM" {
		var fields map[string]string
		err := json.Unmarshal(message, &fields)
		return "127.0.0.1", func(name string) string { return fields[strings.ToLower(name)] }, err
	}

	token := strings.TrimSuffix(strings.TrimPrefix(string(message), "n,,\x01auth=Bearer "), "\x01\x01")
	presigned, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil {
		return "", nil, err
	}

	host = "kafka." + mskRegion + ".amazonaws.com"
	values, err := url.ParseQuery(strings.TrimPrefix(string(presigned), "https://"+host+"/?"))
	return host, values.Get, err
}

func TestIAMMigratesFromMockServerless(t *testing.T) {
	testkit.Integration(t)
	testkit.IsolateAWS(t)
	t.Setenv("AWS_REGION", mskRegion)
	t.Setenv("AWS_ACCESS_KEY_ID", mskKeyID)
	t.Setenv("AWS_SESSION_TOKEN", mskSessionToken)

	for mechanism, lines := range map[string]string{
		"AWS_MSK_IAM": `sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required;
sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMClientCallbackHandler`,
		"OAUTHBEARER": `sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;
sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler
sasl.client.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler`,
	} {
		t.Run(mechanism, func(t *testing.T) {
			testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
				migrateFromMockMSK(t, "security.protocol=SASL_PLAINTEXT\nsasl.mechanism="+mechanism+"\n"+lines)
			})
		})
	}
}

func migrateFromMockMSK(t *testing.T, login string) {
	old, here := startNodeWith(t), startNodeWith(t)
	old.createTopic("orders", 1)
	old.Produce("orders", "a", "b")
	old.commit("billing", 1)

	addr := startMockMSK(t, old.Nodes.Configs[1].KafkaAddrs[0])
	openWith := func(secretKey string) *clusters.Pair {
		t.Setenv("AWS_SECRET_ACCESS_KEY", secretKey)
		cfg, err := source.Load(writeTempFile(t, "bootstrap.servers="+addr+"\n"+login))
		testkit.Must(t, err)

		// The node advertises its own address, which would bypass the mock.
		cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
			return testkit.NetworkOf(t).Dial(ctx, addr)
		}
		return here.withSourceConfig(cfg)
	}

	_, err := Check(t.Context(), openWith("wrong"), CheckConfig{})
	wantErrorWith(t, err, "wrong signature")

	pair := openWith(mskSecretKey)
	result, err := Check(t.Context(), pair, CheckConfig{})
	testkit.Must(t, err)
	wantFinding(t, result.Problems, "--no-protection")

	cfg := testPromoteConfig()
	cfg.Omissions.NoProtection = true
	all := clusters.Filter{Include: patterns(t, ".*")} // IAM policies can hide any topic or consumer group
	result, err = Check(t.Context(), pair,
		CheckConfig{Topics: all, Groups: all, Omissions: cfg.Omissions, ScanTime: time.Minute})
	testkit.Must(t, err)
	if len(result.Problems) > 0 || result.Topics != 1 || result.Groups != 1 {
		t.Errorf("Check() = %+v, want one topic, one group and no problem", result)
	}

	wantFinding(t, result.Notes, "broker settings not checked")
	wantFinding(t, result.Notes, "the source does not offer this request compare the sizes by hand")
	wantFinding(t, result.Notes, "the source does not offer this request compare the ACLs and users by hand")

	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	here.followPair(pair, copier.Config{Topics: all, Groups: all, Omissions: cfg.Omissions, Logger: logger})
	here.AwaitCopyOf(old, "orders")
	_, err = Promote(t.Context(), pair, cfg)
	testkit.Must(t, err)
	here.wantCommitted("billing", 1)
}
