package source

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const formatAdvice = "the format is not supported; use unencrypted PEM, which `openssl pkey` makes from an " +
	"encrypted key, or a JKS or PKCS12 file in " + trustStoreLocation + " or " + keyStoreLocation

var pemBoundary = regexp.MustCompile(`-----(BEGIN|END) [A-Z0-9 ]+-----`)

func (s settings) loadTLS() (func(string) *tls.Config, error) {
	base, err := s.loadCertificates()
	if err != nil {
		return nil, err
	}

	switch protocols := strings.ToLower(cmp.Or(s["ssl.enabled.protocols"], "tlsv1.2")); {
	case strings.Contains(protocols, "tlsv1.2"):
		base.MinVersion = tls.VersionTLS12
	case strings.Contains(protocols, "tlsv1.3"):
		base.MinVersion = tls.VersionTLS13
	default:
		return nil, errors.New("ssl.enabled.protocols has no supported version; add TLSv1.2 or TLSv1.3")
	}

	if !strings.EqualFold(cmp.Or(s["enable.ssl.certificate.verification"], "true"), "true") {
		return nil, errors.New("enable.ssl.certificate.verification must be true; trust the CA with ssl.ca.location")
	}

	switch algorithm, isSet := s["ssl.endpoint.identification.algorithm"]; {
	case !isSet, strings.EqualFold(algorithm, "https"):
	case trimQuotes(algorithm) == "", strings.EqualFold(algorithm, "none"):
		// crypto/tls cannot skip only the host name, so the callback verifies the chain.
		base.InsecureSkipVerify = true
		base.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: base.RootCAs, Intermediates: x509.NewCertPool()}
			for _, certificate := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(certificate)
			}

			_, err := state.PeerCertificates[0].Verify(options)
			return err
		}
	default:
		return nil, errors.New("ssl.endpoint.identification.algorithm is invalid; use https or none")
	}

	return func(host string) *tls.Config {
		config := base.Clone()
		config.ServerName = host
		return config
	}, nil
}

func (s settings) loadCertificates() (*tls.Config, error) {
	caName, ca, caErr := s.readCertificates(trustStoreLocation, "ssl.truststore.certificates",
		"ssl.ca.location", "ssl.ca.pem")
	chainName, chain, chainErr := s.readCertificates("ssl.keystore.certificate.chain", keyStoreLocation,
		"ssl.certificate.location", "ssl.certificate.pem")
	keyName, key, keyErr := s.readCertificates("ssl.keystore.key", keyStoreLocation,
		"ssl.key.location", "ssl.key.pem")
	if err := cmp.Or(caErr, chainErr, keyErr); err != nil {
		return nil, err
	}

	config := new(tls.Config)
	if ca != nil {
		if isStore(ca) {
			if ca, caErr = s.readTrustStore(ca); caErr != nil {
				return nil, caErr
			}
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(ca) {
			return nil, fmt.Errorf("%s has no valid certificate; provide the CA certificate", caName)
		}
	}

	if isStore(key) {
		config.Certificates, keyErr = s.readKeyStore(key)
		return config, keyErr
	}

	if chain != nil || key != nil {
		pair, err := tls.X509KeyPair(chain, key)
		if err != nil {
			return nil, fmt.Errorf("%s and %s: %w; provide a certificate and its key", chainName, keyName, err)
		}

		config.Certificates = []tls.Certificate{pair}
	}

	return config, nil
}

// readCertificates returns the synonym that is set and its data, which is nil if none is set. The
// data is PEM, or the content of a JKS or PKCS12 store.
func (s settings) readCertificates(keys ...string) (string, []byte, error) {
	key, err := s.pick(keys...)
	value := trimQuotes(strings.TrimSpace(s[key]))
	if err != nil || value == "" || key == "ssl.ca.location" && value == "probe" {
		return key, nil, err
	}

	if strings.HasSuffix(key, ".location") {
		data, err := readFile(value)
		if err != nil {
			return key, nil, fmt.Errorf("open the file in %s: %w", key, err)
		}

		if (key == trustStoreLocation || key == keyStoreLocation) && isStore(data) {
			return key, data, nil
		}

		if data, err = usertext.Decode(data); err != nil {
			return key, nil, fmt.Errorf("read the file in %s: %w", key, err)
		}
		value = string(data)
	}

	isEncrypted := strings.Contains(value, "BEGIN ENCRYPTED") || strings.Contains(value, "4,ENCRYPTED")
	if isEncrypted || !pemBoundary.MatchString(value) {
		return key, nil, fmt.Errorf("%s: %s", key, formatAdvice)
	}

	// Continued lines lose the line breaks that encoding/pem requires around a boundary.
	return key, []byte(pemBoundary.ReplaceAllString(value, "\n$0\n")), nil
}
