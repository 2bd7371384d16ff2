// Package security implements "mrctl user" for users, passwords and quotas, "mrctl acl" for ACLs,
// and "mrctl cert", which issues TLS certificates without contacting a cluster.
package security
