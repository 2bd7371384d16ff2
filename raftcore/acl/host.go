package acl

import (
	"fmt"
	"net/netip"
	"strings"
)

// HostRange is a CIDR range of client addresses. The zero value is no range and contains nothing.
type HostRange struct{ prefix netip.Prefix }

// IsSet reports whether r is a range, as opposed to the zero value.
func (r HostRange) IsSet() bool { return r.prefix.IsValid() }

// contains reports whether the range contains a client's address. It ignores the zone of a
// link-local address.
func (r HostRange) contains(host string) bool {
	addr, err := netip.ParseAddr(host)
	return err == nil && r.prefix.Contains(addr.Unmap().WithZone(""))
}

// ParseStoredHostRange parses the host of a stored ACL that was created as a CIDR range. It returns
// the zero value if host is not a CIDR range.
//
// Never change which strings this function accepts. It runs when a Raft entry with an ACL is
// applied, and all builds must apply that entry in the same way.
func ParseStoredHostRange(host string) HostRange {
	prefix, err := netip.ParsePrefix(host)
	if err != nil {
		return HostRange{}
	}
	return HostRange{prefix}
}

// ParseHost parses the host of a new ACL: AnyHost, an IP address or a CIDR range. It returns the
// host in canonical form, which writes an IPv4-mapped IPv6 address as IPv4. For a CIDR range it
// also returns the parsed range. It returns an error if no client could connect from host.
func ParseHost(host string) (canonical string, r HostRange, err error) {
	switch {
	case host == AnyHost:
		return host, r, nil
	case strings.Contains(host, "/"):
		return parseRange(host)
	}

	addr, err := netip.ParseAddr(host)
	if err != nil {
		return "", r, fmt.Errorf("the host %.80q is not an IP address or a CIDR range such as 10.0.0.0/8; "+
			"host names, ports, lists and partial wildcards are not supported", host)
	}

	addr = addr.Unmap()
	switch {
	case !isPossibleClientAddr(addr):
		return "", r, fmt.Errorf(
			"no client connects from the address %.80q; to match all clients, omit the host or use %s", host, AnyHost)
	case needsIPv6Zone(addr) && addr.Zone() == "":
		return "", r, fmt.Errorf("the link-local address %s needs a zone, which is the node's network interface, "+
			"as in %[1]s%%eth0; to match any interface, use %[1]s/128", addr)
	case addr.Zone() != "" &&
		(!needsIPv6Zone(addr) || strings.ContainsFunc(addr.Zone(), func(c rune) bool { return c <= ' ' || c == '*' })):
		return "", r, fmt.Errorf("the host %.80q has an invalid zone: only a link-local address has one, "+
			"and it must be the name of a network interface", host)
	}

	return addr.String(), r, nil
}

// ipv4MappedPrefixBits is the length of ::ffff:0:0/96, the IPv6 range that represents IPv4.
const ipv4MappedPrefixBits = 96

func parseRange(host string) (canonical string, r HostRange, err error) {
	prefix, err := netip.ParsePrefix(host)
	if err != nil {
		return "", r, fmt.Errorf("the host %.80q is not a valid CIDR range such as 10.0.0.0/8 or 2001:db8::/32", host)
	}
	if prefix.Addr().Is4In6() && prefix.Bits() >= ipv4MappedPrefixBits {
		prefix = netip.PrefixFrom(prefix.Addr().Unmap(), prefix.Bits()-ipv4MappedPrefixBits)
	}

	switch {
	case prefix != prefix.Masked():
		return "", r, fmt.Errorf("the CIDR range %s has address bits set after its prefix; "+
			"use %s for the whole range, or %s for one address", host, prefix.Masked(), prefix.Addr())
	case prefix.IsSingleIP() && !isPossibleClientAddr(prefix.Addr()), isMulticastRange(prefix):
		return "", r, fmt.Errorf(
			"no client connects from an address in the range %s; to match all clients, omit the host or use %s",
			host, AnyHost)
	}

	return prefix.String(), HostRange{prefix}, nil
}

// isMulticastRange reports whether all addresses of a range are in 224.0.0.0/4 or ff00::/8.
func isMulticastRange(p netip.Prefix) bool {
	return p.Addr().IsMulticast() && (p.Bits() >= 8 || p.Addr().Is4() && p.Bits() >= 4)
}

// isPossibleClientAddr reports whether addr can be the source address of a TCP connection.
// Unspecified, multicast and broadcast addresses cannot.
func isPossibleClientAddr(addr netip.Addr) bool {
	return !addr.WithZone("").IsUnspecified() && !addr.IsMulticast() &&
		addr != netip.AddrFrom4([4]byte{255, 255, 255, 255})
}

// needsIPv6Zone reports whether addr is an IPv6 link-local address. A node sees such a client
// address with a zone, which names the network interface, as in fe80::1%eth0.
func needsIPv6Zone(addr netip.Addr) bool { return addr.Is6() && addr.IsLinkLocalUnicast() }

// ParseClientAddress parses an IP address and returns it in the canonical form that a node uses for
// client addresses. An IPv4-mapped IPv6 address becomes IPv4.
func ParseClientAddress(host string) (string, error) {
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return "", fmt.Errorf("the client address %.80q is not an IP address", host)
	}
	return addr.Unmap().String(), nil
}
