package source

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/text/encoding/unicode"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	plainFile = "bootstrap.servers=mock:1\nsecurity.protocol=sasl_ssl \nsasl.mechanism=plain\n"
	jaasLine  = "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
	validFile = plainFile + jaasLine + "\\\n  username=\"u\" \\\n  password=\"sécret\";\n"
)

func writeFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))

	return path
}

func TestLoadFormats(t *testing.T) {
	passwords := map[string]string{}
	for _, file := range []string{
		"\ufeff" + validFile,
		strings.ReplaceAll(validFile, "\n", "\r\n"),
		strings.ReplaceAll(validFile, "\n", "  \r"),
		strings.ReplaceAll(validFile, "é", `\u00e9`),
		strings.ReplaceAll(validFile, `"`, `'`),
		strings.ReplaceAll(validFile, `"`, `\"`),
		strings.ReplaceAll(validFile, `"`, ""),
		strings.Replace(validFile, "=", " : ", 4),
		strings.Replace(validFile, "=", "\t", 4),
		"# comment \\\n" + validFile + "acks=all\nschema.registry.ssl.truststore.location=x\nbasic.auth.user.info=a:b",
		validFile + `bootstrap.servers=SASL_SSL://mock\:1,`,
		plainFile + `sasl.jaas.config="PlainLoginModule required username='u' password='sécret';"`,
	} {
		passwords[file] = "sécret"
	}

	for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
		file, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(validFile)
		must(t, err)
		passwords[file] = "sécret"
	}

	passwords[plainFile+"sasl.password=\"a\\n\\u#${b:c}\\\nsasl.username=u"] = `"a\n\u#${b:c}\`
	passwords[plainFile+jaasLine+`username=u password="a\\"; \\\\\\101\ud83d\ude00 ";`] = `a"; \A😀 `

	for file, want := range passwords {
		config, err := Load(writeFile(t, file))
		must(t, err)

		_, token, err := config.newSASL().Authenticate(t.Context(), "")
		must(t, err)
		if string(token) != "\x00u\x00"+want || !slices.Equal(config.Brokers, []string{"mock:1"}) {
			t.Errorf("Load(%q) = %q at %v, want password %q at mock:1", file, token, config.Brokers, want)
		}
		if printed := fmt.Sprintf("%v %+[1]v %#[1]v", *config); strings.Contains(printed, want) {
			t.Errorf("Config prints its password: %s", printed)
		}
	}
}

func TestLoadSCRAM(t *testing.T) {
	for _, want := range []string{"SCRAM-SHA-256", "SCRAM-SHA-512"} {
		config, err := parseConfig([]byte(validFile + "sasl.mechanism=\nsasl.mechanisms=" + want))
		must(t, err)

		if got := config.newSASL().Name(); got != want {
			t.Errorf("mechanism = %s, want %s", got, want)
		}
	}
}

func TestLoadErrorsNameTheSetting(t *testing.T) {
	for _, line := range []string{
		"bootstrap.servers=", "bootstrap.servers=a:1\\\nsasl.password=sécret", "metadata.broker.list=b:1",
		"client.id=a\\\nsasl.password=sécret", "config.providers=file",
		"security.protocol=SSL", "security.protocol=sécret",
		"sasl.mechanism=GSSAPI", "sasl.mechanism=AWS_MSK_IAM", "sasl.oauthbearer.client.secret=sécret",
		"sasl.password=sécret ", "sasl.password=sécret2",
		jaasLine, jaasLine + `username=u password="sécret`, jaasLine + `username=u password="${file:a:b}";`,
		"ssl.truststore.type=BCFKS", "ssl.crl.location=x", "ssl.ca.location=sécret",
		"ssl.keystore.location=" + writeFile(t, "\xfe\xed\xfe\xed"), "ssl.enabled.protocols=TLSv1",
		"ssl.key.pem=-----BEGIN ENCRYPTED PRIVATE KEY-----sécret", "enable.ssl.certificate.verification=false",
	} {
		key, _, _ := strings.Cut(line, "=")
		_, err := parseConfig([]byte(validFile + line))
		if err == nil || !strings.Contains(err.Error(), key) || strings.Contains(err.Error(), "sécret") {
			t.Errorf("parseConfig(%q) = %v, want an error with the key and no password", line, err)
		}
	}
}

func TestLoadSizeLimit(t *testing.T) {
	_, err := Load(writeFile(t, validFile+strings.Repeat("#", fileBytesMax)))
	if err == nil || !strings.Contains(err.Error(), "1 MiB") {
		t.Errorf("Load() = %v, want a size error", err)
	}
}

func selfSigned(t *testing.T) string {
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)

	template := &x509.Certificate{DNSNames: []string{"mock"}, NotAfter: time.Now().Add(time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)

	key, err := x509.MarshalPKCS8PrivateKey(private)
	must(t, err)

	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})) +
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

func TestOpenMutualTLSWithSASL(t *testing.T) {
	bundle := selfSigned(t)
	pair, err := tls.X509KeyPair([]byte(bundle), []byte(bundle))
	must(t, err)

	set := func(value string, keys ...string) string {
		return strings.Join(append(keys, ""), "="+value+"\n")
	}
	path := writeFile(t, bundle)
	files := set(path, "ssl.truststore.location", "ssl.keystore.location")
	otherHost := files + "bootstrap.servers=other:1\n"
	anyHost := otherHost + "ssl.endpoint.identification.algorithm=\n"

	for _, test := range []struct{ lines, want string }{
		{files, "<nil>"},
		{set(path, "ssl.ca.location", "ssl.certificate.location", "ssl.key.location"), "<nil>"},
		{set(strings.ReplaceAll(bundle, "\n", `\n`), "ssl.ca.pem", "ssl.certificate.pem", "ssl.key.pem"), "<nil>"},
		{set(strings.ReplaceAll(bundle, "\n", " \\\r\n "),
			"ssl.truststore.certificates", "ssl.keystore.certificate.chain", "ssl.keystore.key"), "<nil>"},
		{otherHost, "not other"},
		{anyHost, "<nil>"},
		{anyHost + set(writeFile(t, selfSigned(t)), "ssl.truststore.location"), "unknown authority"},
	} {
		config, err := parseConfig([]byte(validFile + test.lines))
		must(t, err)

		client := mockBroker{
			responses: map[kmsg.Key]kmsg.Response{kmsg.Metadata: metadata(1, 1)},
			tls:       &tls.Config{Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert},
			token:     "\x00u\x00sécret",
		}.open(t, config)

		_, err = client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("Request() with %q = %v, want %s", test.lines, err, test.want)
		}
	}
}

// FuzzParseConfig checks that no text before a password moves it into an error or a printed field.
func FuzzParseConfig(f *testing.F) {
	testkit.IsolateAWS(f)
	for _, seed := range []string{
		validFile, plainFile + "client.id=\\", "ssl.\\", `a=\u12`, "\xff\xfea\x00",
		oauthFile + oauthJAAS + "clientId=a clientSecret=b extension_a=\\", oauthFile + tokenURLKey + "=https://a\\",
		oauthFile + "sasl.oauthbearer.extensions=a=b,\\", iamFile + iamJAAS + "awsProfileName=\\",
	} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, prefix string) {
		data := []byte(prefix + "\nsasl.password=hunter2")
		s, err := parseProperties(data)
		text := strings.ToLower(fmt.Sprint(s))
		opensFile := err == nil && (strings.Contains(text, ".location") || strings.Contains(text, "file:"))
		if opensFile || strings.Contains(strings.ToLower(prefix), "hunter") {
			t.Skip("the input repeats the password or would open a file")
		}

		config, err := parseConfig(data)
		if printed := fmt.Sprint(config, err); strings.Contains(printed, "hunter2") {
			t.Fatalf("parseConfig(%q) reveals the password: %s", data, printed)
		}
	})
}

func FuzzParseJAAS(f *testing.F) {
	f.Add(`a"b\c'; username="x"`)

	f.Fuzz(func(t *testing.T, password string) {
		quoted := strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(password)
		auth, err := parsePasswordJAAS(`ScramLoginModule required username=u password="` + quoted + `";`)
		if err != nil || auth.User != "u" || auth.Pass != password {
			t.Fatalf("parsePasswordJAAS(%q) = %v, %v, want the same password", quoted, auth, err)
		}
	})
}

func TestPropertiesRejectOtherEncodings(t *testing.T) {
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM).NewEncoder().String(validFile)
	must(t, err)

	for want, file := range map[string]string{"Latin-1": strings.ReplaceAll(validFile, "é", "\xe9"), "UTF-16": utf16} {
		if _, err := parseProperties([]byte(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parseProperties(a file in %s) = %v, want an error that names the encoding", want, err)
		}
	}
}
