package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// asText returns text without the byte-order mark, and in UTF-8, with which editors and Windows save it. A mark hides the
// first block of PEM from Go, and that is all there is, or worse, the certificate before those that lead to the CA.
func asText(b []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), b)
	return text, err
}

// blocks returns the blocks of PEM in text.
func blocks(b []byte) (all []*pem.Block) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block)
	}
	return all
}

// parse returns the certificates in PEM; at least one.
func parse(b []byte) (certs []*x509.Certificate, err error) {
	for _, block := range blocks(b) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		certs = append(certs, c)
	}
	if len(certs) == 0 {
		return nil, fmt.Errorf("the file contains no certificate%s; expected a PEM block that starts with -----BEGIN CERTIFICATE-----", instead(b))
	}
	return certs, nil
}

// instead says what a file has in place of what was wanted, where that can be told.
func instead(b []byte) string {
	if all := blocks(b); len(all) > 0 {
		return "; found a PEM block of type " + all[0].Type
	}
	switch {
	case bytes.Contains(b, []byte("-----BEGIN")):
		return "; found a malformed PEM block (-----BEGIN and -----END must each start a line, with only base64 between them)"
	case len(b) > 0 && b[0] == 0x30: // an ASN.1 sequence
		return "; found binary data such as DER or PKCS #12 (convert the file to PEM with openssl x509 or openssl pkcs12)"
	}
	return ""
}

var (
	errEncrypted = errors.New("encrypted private keys are not supported; remove the passphrase with openssl pkey -in FILE -out NEWFILE")
	errSSHKey    = errors.New("the file contains an SSH key; expected a TLS key that starts with -----BEGIN PRIVATE KEY-----")
)

// checkKey finds a private key in PEM that can be used without a passphrase.
func checkKey(b []byte) error {
	for _, block := range blocks(b) {
		switch {
		case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
			continue
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return errEncrypted
		case block.Type == "OPENSSH PRIVATE KEY":
			return errSSHKey
		}
		return nil
	}
	return fmt.Errorf("the file contains no private key%s; expected a PEM block that starts with -----BEGIN PRIVATE KEY-----", instead(b))
}

// ReadPair reads a certificate and its private key.
func ReadPair(cert, key string) (tls.Certificate, error) {
	c, err := readFile(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", cert, err)
	}
	k, err := readFile(key)
	if err == nil {
		err = checkKey(k)
	}
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", key, err)
	}
	return tls.X509KeyPair(c, k)
}
