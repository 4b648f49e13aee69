package security_test

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// These settings are flags and environment variables. A name in angle brackets stands for an address or a file.
const (
	onlyAdminListener = "--listeners-tcp-address off --listeners-ws-address off --nats-embedded-listen off --listeners-admin-address <admin>"
	withTCP           = " --listeners-tcp-address <tcp>"
	withWS            = " --listeners-ws-address <ws>"
	withWSS           = " --listeners-wss-address <wss> --listeners-wss-cert-file <cert> --listeners-wss-key-file <key>"
	withTLS           = " --listeners-tls-address <tls> --listeners-tls-cert-file <cert> --listeners-tls-key-file <key>"
	withClientCA      = withTLS + " --listeners-tls-client-ca-file <clientCA>"
	withGateway       = " --listeners-nats-address <gateway>"
	withGatewayCA     = withGateway + " --listeners-nats-cert-file <cert> --listeners-nats-key-file <key> --listeners-nats-client-ca-file <clientCA>"
	withDirectPort    = " --nats-embedded-listen <direct>"
	withAdminCA       = " --listeners-admin-address <adminTLS> --listeners-admin-cert-file <cert> --listeners-admin-key-file <key> --listeners-admin-client-ca-file "
	withCluster       = " --cluster-listen <cluster> --cluster-routes <cluster>,127.0.0.1:1,127.0.0.1:2"
	withClusterCA     = " --cluster-listen <clusterTLS> --cluster-routes <clusterTLS>,127.0.0.1:1,127.0.0.1:2" +
		" --cluster-tls-cert-file <cert> --cluster-tls-key-file <key> --cluster-tls-ca-file "
	withClusterToken = " NATSTOMP_CLUSTER_TOKEN=secret"
	withNATSUser     = " NATSTOMP_NATS_EMBEDDED_USERS=ann:secret"
)

// These are parts of a NATS configuration file.
const (
	natsUsers     = "authorization { users: [{user: ann, password: secret}] }\n"
	natsMQTT      = "mqtt { listen: '<mqtt>' }\n"
	natsWebSocket = "websocket { listen: '<natsWS>', no_tls: true }\n"
	natsSystem    = "accounts { $SYS { users: [{user: sys, password: secret}] } }\n"
	natsTLS       = "tls { cert_file: '<cert>', key_file: '<key>', ca_file: '<clientCA>', verify: true }\n"
	natsNKey      = "UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4"
)

// doorSettings are the settings that TestDoors combines with each kind of login.
var doorSettings = map[string]struct {
	settings, natsFile string
	mustStart          bool
}{
	"nothing else":              {mustStart: true},
	"tcp":                       {settings: withTCP + " --allow-insecure"},
	"wss":                       {settings: withWSS},
	"gateway":                   {settings: withGateway + " --allow-insecure"},
	"gateway with CA":           {settings: withGatewayCA, mustStart: true},
	"gateway with CA, and ws":   {settings: withGatewayCA + withWS},
	"direct":                    {settings: withDirectPort + " --allow-insecure"},
	"direct by default":         {"--nats-embedded-listen auto", "jetstream { key: secret }", true},
	"direct with user":          {settings: withDirectPort + withNATSUser, mustStart: true},
	"direct with empty file":    {settings: withDirectPort, natsFile: "jetstream {}"},
	"direct with client CA":     {settings: withDirectPort + withClientCA, natsFile: natsTLS},
	"direct with its own CA":    {settings: withDirectPort, natsFile: strings.Replace(natsTLS, "clientCA", "serverCA", 1)},
	"direct with mapped users":  {settings: withDirectPort, natsFile: natsUsers + strings.Replace(natsTLS, "verify", "verify_and_map", 1)},
	"system account":            {settings: withDirectPort + withNATSUser, natsFile: natsSystem},
	"all NATS ports with users": {withDirectPort, natsSystem + natsUsers + natsMQTT + natsWebSocket, true},
	"all NATS ports with token": {withDirectPort, "T: secret, AUTHORIZATION { token: $T }\n" + natsMQTT + natsWebSocket, true},
	"no_auth_user":              {settings: withDirectPort, natsFile: natsUsers + "no_auth_user: ann"},
	"no_auth_user with NKey":    {settings: withDirectPort, natsFile: "authorization { users: [{nkey: " + natsNKey + "}] }, no_auth_user: " + natsNKey},
	"user without password":     {settings: withDirectPort, natsFile: "authorization { users: [{user: ann}] }"},
	"mqtt":                      {settings: "--allow-insecure", natsFile: natsMQTT},
	"mqtt with its own login":   {natsFile: "mqtt { listen: '<mqtt>', authorization { user: ann, password: secret } }", mustStart: true},
	"mqtt without password":     {natsFile: "mqtt { listen: '<mqtt>', authorization { user: ann } }"},
	"mqtt with no_auth_user":    {natsFile: natsUsers + "mqtt { listen: '<mqtt>', no_auth_user: ann }"},
	"mqtt over websocket": {natsFile: natsMQTT + natsWebSocket +
		"authorization { users: [{user: ann, password: secret, allowed_connection_types: [MQTT_WS]}] }, no_auth_user: ann"},
	"websocket":                       {natsFile: natsWebSocket},
	"monitoring":                      {natsFile: natsUsers + "http: '<other>'"},
	"profiling":                       {settings: withDirectPort, natsFile: natsUsers + "prof_port: -1"},
	"leaf nodes":                      {natsFile: "leafnodes { listen: '<other>' }"},
	"leaf nodes in included file":     {natsFile: "include leaf.conf"},
	"leaf nodes as variable":          {natsFile: natsUsers + "Leaf { listen: '<other>' }, X: $Leaf, X: name, server_name: $X"},
	"admin token":                     {settings: "NATSTOMP_LISTENERS_ADMIN_TOKENS=ann:<hash>:read", mustStart: true},
	"admin CA":                        {settings: withAdminCA + "<serverCA>", mustStart: true},
	"admin with client CA":            {settings: withGatewayCA + withAdminCA + "<bothCAs>"},
	"cluster":                         {settings: withCluster},
	"cluster with token":              {withCluster + withClusterToken + withDirectPort, natsUsers + natsMQTT, true},
	"cluster with example token":      {settings: withCluster + " NATSTOMP_CLUSTER_TOKEN=insecure-example-token"},
	"cluster CA":                      {settings: withClusterCA + "<serverCA>", mustStart: true},
	"cluster with client CA":          {settings: withClientCA + withClusterCA + "<bothCAs>"},
	"direct with placeholder":         {settings: withDirectPort + " NATSTOMP_NATS_EMBEDDED_USERS=ann:${PASSWORD}"},
	"direct with placeholder in file": {settings: withDirectPort, natsFile: `authorization { users: [{user: ann, password: "${PASSWORD}"}] }`},
	"cluster with CA and token":       {settings: withClientCA + withClusterCA + "<bothCAs>" + withClusterToken, mustStart: true},
}

// TestDoors checks that no configuration with logins lets a stranger in. Many of the combinations are dangerous. The
// program may refuse those, but if it starts, the test tries every socket on which it listens.
func TestDoors(t *testing.T) {
	t.Parallel()
	for login, loginSettings := range map[string]string{
		"certificates": withClientCA,
		"passwords and JWTs": "--auth-mode users,jwt --auth-users-file <users> NATSTOMP_AUTH_JWT_HMAC_SECRET=" + strings.Repeat("secret", 8) +
			withTCP + withTLS + withWS + withWSS + withGateway,
	} {
		for name, tt := range doorSettings {
			t.Run(login+"/"+name, func(t *testing.T) {
				t.Parallel()
				for door, isOpen := range tryDoors(t, loginSettings+" "+tt.settings, tt.natsFile, tt.mustStart) {
					if isOpen {
						t.Errorf("a stranger got in: %s", door)
					}
				}
			})
		}
	}
}

// TestDoorsAreOpenWithoutLogins checks that the attempts of TestDoors can succeed.
func TestDoorsAreOpenWithoutLogins(t *testing.T) {
	t.Parallel()
	for settings, natsFile := range map[string]string{
		withTCP + withTLS + withWS + withWSS + withGateway + withDirectPort:                                  natsMQTT + natsWebSocket,
		withClusterCA + "<bothCAs> NATSTOMP_CLUSTER_TOKEN=insecure-example-token" + withTCP + withDirectPort: "",
	} {
		for door, isOpen := range tryDoors(t, withAdminCA+"<clientCA>"+settings, natsFile, true) {
			if !isOpen {
				t.Errorf("closed: %s", door)
			}
		}
	}
}

// tryDoors starts the program, and reports for each way in whether it admits a stranger. It returns nil if the program
// refuses the settings.
func tryDoors(t *testing.T, settings, natsFile string, mustStart bool) map[string]bool {
	dir, clientCA := natstest.StoreDir(t), rig.NewIssuer()
	placeholders, kindByAddress := newDoorPlaceholders(t, clientCA)
	args, env := splitSettings(placeholders, "--nats-embedded-store-dir "+dir+" "+onlyAdminListener+" "+settings)
	if natsFile != "" {
		path := rig.WriteFile(t, "nats.conf", placeholders.Replace(natsFile))
		rig.ReplaceFile(t, filepath.Join(filepath.Dir(path), "leaf.conf"), placeholders.Replace("leafnodes { listen: '<other>' }"))
		args = append(args, "--nats-embedded-config-file", path)
	}
	if refusal := errorOutputOf(t, "check-config", args, env); refusal != "" {
		t.Logf("refused: %s", refusal)
		if mustStart {
			t.Error("check-config refuses safe settings")
		} else if got := errorOutputOf(t, "serve", args, env); !strings.HasSuffix(got, refusal) {
			t.Errorf("serve disagrees with check-config: %q", got)
		}
		return nil
	}
	server := testserver.StartWithEnv(t, dir, append(env, "HOME="+t.TempDir()), args...) // Kill leaves the token file.
	defer server.Kill()
	s := stranger{t, clientCA.ClientCert(t, "spiffe://example.org/denied", time.Now().Add(time.Hour)), map[string]bool{}}
	// A cluster node whose direct port is off listens on a random loopback port instead.
	hasRandomPort := strings.Contains(settings, "--cluster-listen") && !strings.Contains(settings, withDirectPort)
	for _, socket := range listeningSockets(t, server.PID()) {
		address := strings.TrimPrefix(socket, "tcp ")
		kind := kindByAddress[address]
		if kind == "" && hasRandomPort && strings.HasPrefix(address, "127.0.0.1:") {
			kind, hasRandomPort = "direct", false
		}
		s.try(kind, address)
	}
	if len(s.isOpenByDoor) == 0 {
		t.Error("found no socket")
	}
	return s.isOpenByDoor
}

// splitSettings fills in the placeholders of settings, and separates the flags from the environment variables.
func splitSettings(placeholders *strings.Replacer, settings string) (args, env []string) {
	env = []string{}
	for word := range strings.FieldsSeq(settings) {
		if word = placeholders.Replace(word); strings.HasPrefix(word, "NATSTOMP_") {
			env = append(env, word)
		} else {
			args = append(args, word)
		}
	}
	return args, env
}

// newDoorPlaceholders creates the files and chooses the addresses that the settings name.
func newDoorPlaceholders(t *testing.T, clientCA *rig.Issuer) (_ *strings.Replacer, kindByAddress map[string]string) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	cert, key := rig.Authority().ServerCertFiles(t)
	clientPEM, serverPEM := string(clientCA.PEM()), string(rig.Authority().PEM())
	pairs := []string{
		"<cert>", cert, "<key>", key, "<hash>", string(hash), "<users>", rig.WriteFile(t, "users", "ann:"+string(hash)),
		"<clientCA>", rig.WriteFile(t, "ca.pem", clientPEM), "<serverCA>", rig.WriteFile(t, "ca.pem", serverPEM),
		"<bothCAs>", rig.WriteFile(t, "ca.pem", serverPEM+clientPEM),
	}
	kindByAddress = map[string]string{}
	for kind := range strings.FieldsSeq("tcp tls ws wss gateway admin adminTLS direct mqtt natsWS cluster clusterTLS other") {
		address := testnet.FreeAddresses(t, 1)[0]
		pairs, kindByAddress[address] = append(pairs, "<"+kind+">", address), kind
	}
	return strings.NewReplacer(pairs...), kindByAddress
}

// errorOutputOf runs a command of the program. It returns the output if the command fails, and otherwise "".
func errorOutputOf(t *testing.T, command string, args, env []string) string {
	program, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{command}, args...)...)
	cmd.Env = env
	if out, err := cmd.CombinedOutput(); err != nil {
		return string(out) + err.Error()
	}
	return ""
}

// listeningSockets returns the protocol and the address of each listening TCP socket and each UDP socket of a process.
func listeningSockets(t *testing.T, pid int) (sockets []string) {
	isOwn := map[string]bool{}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	for _, path := range descriptors {
		target, _ := os.Readlink(path) // The descriptor may be closed by now.
		isOwn[target] = true
	}
	for _, protocol := range []string{"tcp", "tcp6", "udp", "udp6"} {
		table, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/%s", pid, protocol))
		if err != nil && !os.IsNotExist(err) {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(table)) {
			const stateListen = "0A"
			fields := strings.Fields(line)
			name := "socket:[" + fields[9] + "]"
			if isOwn[name] && (fields[3] == stateListen || strings.HasPrefix(protocol, "udp")) {
				sockets = append(sockets, protocol+" "+parseProcAddress(fields[1]))
				delete(isOwn, name) // A table that changes while it is read can repeat a line.
			}
		}
	}
	return sockets
}

// parseProcAddress converts an address such as 0100007F:1F90 to host:port.
func parseProcAddress(text string) string {
	hostText, portText, _ := strings.Cut(text, ":")
	host, _ := hex.DecodeString(hostText)
	for i := 0; i < len(host); i += 4 {
		binary.NativeEndian.PutUint32(host[i:], binary.BigEndian.Uint32(host[i:]))
	}
	ip, _ := netip.AddrFromSlice(host)
	port, _ := strconv.ParseUint(portText, 16, 16)
	return netip.AddrPortFrom(ip, uint16(port)).String()
}
