package tlsfiles

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// pemBlocks returns all PEM blocks in b.
func pemBlocks(b []byte) (all []*pem.Block) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		all = append(all, block)
	}
	return all
}

// parseCerts returns the certificates in the PEM data b, or an error if there is none.
func parseCerts(b []byte) (certs []*x509.Certificate, err error) {
	for _, block := range pemBlocks(b) {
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
		return nil, fmt.Errorf(
			"the file contains no certificate%s; expected a PEM block that starts with -----BEGIN CERTIFICATE-----",
			unexpectedContentHint(b))
	}
	return certs, nil
}

// unexpectedContentHint describes what the file content b appears to be, such as DER data, for use
// in an error message. It returns "" if it does not recognize the content.
func unexpectedContentHint(b []byte) string {
	if all := pemBlocks(b); len(all) > 0 {
		return "; found a PEM block of type " + all[0].Type
	}

	switch {
	case bytes.Contains(b, []byte("-----BEGIN")):
		return "; found a malformed PEM block (-----BEGIN and -----END must each start a line, " +
			"with only base64 between them)"
	case len(b) > 0 && b[0] == 0x30:
		// DER and PKCS #12 files start with 0x30, the tag of an ASN.1 sequence.
		return "; found binary data such as DER or PKCS #12 (convert the file to PEM with openssl x509 " +
			"or openssl pkcs12)"
	}

	return ""
}

var (
	errEncryptedKey = errors.New(
		"encrypted private keys are not supported; remove the passphrase with openssl pkey -in FILE -out NEWFILE")
	errSSHKey = errors.New(
		"the file contains an SSH key; expected a TLS key that starts with -----BEGIN PRIVATE KEY-----")
)

// checkUnencryptedPrivateKey returns an error unless b contains a PEM private key that needs no
// passphrase.
func checkUnencryptedPrivateKey(b []byte) error {
	for _, block := range pemBlocks(b) {
		switch {
		case !strings.HasSuffix(block.Type, "PRIVATE KEY"):
			continue
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return errEncryptedKey
		case block.Type == "OPENSSH PRIVATE KEY":
			return errSSHKey
		}
		return nil
	}

	return fmt.Errorf(
		"the file contains no private key%s; expected a PEM block that starts with -----BEGIN PRIVATE KEY-----",
		unexpectedContentHint(b))
}

// ReadPair reads a certificate and its private key.
func ReadPair(cert, key string) (tls.Certificate, error) {
	c, err := readFile(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", cert, err)
	}

	k, err := readFile(key)
	if err == nil {
		err = checkUnencryptedPrivateKey(k)
	}
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", key, err)
	}
	return tls.X509KeyPair(c, k)
}
