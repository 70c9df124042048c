package cli

import (
	_ "embed"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// examples maps each command path to the examples in its help. A line that does not begin with
// kvcli is meant for a prompt or script.
var examples = map[string][]string{
	"": {"kvcli put greeting hello", "kvcli --target db1:7411,db2:7411 status", "kvcli help formats"},
	"put": {
		"kvcli put temperature -5", "kvcli put logo --value-file logo.png", "kvcli put --notation flags 0x00ff",
		"kvcli put session/7 alice --ttl 30m", `kvcli put --literal -- "$key" "$value"`,
	},
	"get": {"kvcli get greeting -o raw", "kvcli get alice bob --at -10s", "kvcli get logo --out logo.png"},
	"del": {
		"kvcli del alice bob", "kvcli del --prefix session/ --dry-run", "kvcli del --from log/2025 --to log/2026",
	},
	"edit":    {"kvcli edit config/app", `edit @("t","acme","user",909)`},
	"cas":     {"kvcli cas owner --expect-absent alice", "kvcli cas owner --expect-value alice bob"},
	"require": {"begin", "require tenant/acme --expect-exists", "put order/7 tea", "commit"},
	"add":     {"kvcli add visits 1", "kvcli add stock -3", "kvcli add requests/alice 1 --keep-ttl --ttl 1m"},
	"append":  {"kvcli append log/ started", "kvcli append log/ stopped --ttl 7d"},
	"list":    {"kvcli list", "kvcli list config/ --keys-only", "kvcli list user: --delimiter :"},
	"history": {"kvcli history greeting --limit 10"},
	"ttl":     {"kvcli ttl session/7"},
	"renew":   {"kvcli renew session/7 30m"},
	"join":    {"kvcli join workers w1 host-a:9092", "kvcli join workers w1 --updates   # each line of input becomes its data"},
	"scan": {
		"kvcli scan user/ --limit 10",
		`kvcli scan --notation '@("t","acme")'`,
		"kvcli scan --from a --to m --reverse --keys-only",
		"kvcli scan user/ -o sheet > users.csv",
	},
	"count":           {"kvcli count user/"},
	"du":              {"kvcli du tenant/acme/"},
	"watch":           {"kvcli watch user/ --initial", "kvcli watch config/ -- ./reload.sh"},
	"begin":           {"begin", "begin ro at -5s"},
	"commit":          {"begin", "add alice -10", "add bob 10", "commit"},
	"rollback":        {"begin", "del alice", "rollback"},
	"retry":           {"commit   # fails with a conflict", "retry", "commit"},
	"outcome":         {`kvcli outcome "$id"   # the token from the write's error message`},
	"txs":             {"kvcli txs --keyspace users"},
	"locks":           {"kvcli locks account/"},
	"explain":         {"kvcli explain put greeting hello"},
	"lease grant":     {"kvcli lease grant 30s"},
	"lease keepalive": {`kvcli lease keepalive "$id"`},
	"lease revoke":    {`kvcli lease revoke "$id"`},
	"lease list":      {"kvcli lease list"},
	"lock":            {"kvcli lock nightly -- ./backup.sh", "kvcli lock nightly --try -- ./backup.sh"},
	"elect": {
		"kvcli elect scheduler host-a", "kvcli elect scheduler   # show the leader", "kvcli elect scheduler --follow",
	},
	"holders": {"kvcli holders nightly"},
	"members": {"kvcli members scheduler --follow"},
	"keyspace create": {
		"kvcli keyspace create users --scheme hash --partitions 8", "kvcli keyspace create words --split-at h,p",
	},
	"keyspace list": {"kvcli keyspace list"},
	"keyspace set": {
		"kvcli keyspace set users --retention 24h", "kvcli keyspace set shop --quota 10GiB",
		"kvcli keyspace set etcd --auto-compact 1h", "kvcli keyspace set shop --replicas 5",
		"kvcli keyspace set shop --protect",
	},
	"keyspace limit": {"kvcli keyspace limit etcd --requests 2000 --connections 500"},
	"keyspace drop":  {"kvcli keyspace drop users --yes"},

	"keyspace force-drop":     {"kvcli keyspace force-drop users --yes"},
	"keyspace lost-writes":    {"kvcli keyspace lost-writes > lost.jsonl"},
	"keyspace dismiss-writes": {"kvcli keyspace dismiss-writes 12 --yes"},

	"status": {"kvcli status", "kvcli status --strict > /dev/null   # exit code 0 only if it is healthy"},
	"nodes":  {"kvcli nodes"},
	"partitions": {
		"kvcli partitions --keyspace users", "kvcli partitions --hot --limit 5", "kvcli partitions --why",
	},
	"locate":       {"kvcli locate greeting"},
	"hot":          {"kvcli hot", "kvcli hot --keyspace users --limit 5"},
	"clients":      {"kvcli clients --limit 10"},
	"end-hold":     {"kvcli end-hold 471588553125265408   # the field held of kvcli status"},
	"slow":         {"kvcli slow --limit 10"},
	"check":        {"kvcli check"},
	"move-replica": {"kvcli move-replica 2 1 4   # partition 2, from node 1 to node 4"},
	"split":        {"kvcli split user/m", "kvcli --keyspace words split h p"},
	"merge":        {"kvcli merge user/m", "kvcli --keyspace words merge h p"},
	"drain":        {"kvcli drain 3", "kvcli drain 3 --undo"},
	"decommission": {
		"kvcli decommission db4:7411", "kvcli decommission 4 --undo", "kvcli decommission 2 --lost --yes",
	},
	"user add": {"kvcli user add app"},
	"user grant": {
		"kvcli user grant app read default", "kvcli user grant app write shop orders/", "kvcli user grant alice admin",
	},
	"user revoke": {"kvcli user revoke app write shop orders/", "kvcli user revoke app token 9f86d081"},
	"user token":  {"kvcli user token app"},
	"user limit":  {"kvcli user limit app --requests 500 --bytes 10MiB", "kvcli user limit app --requests none"},
	"user drop":   {"kvcli user drop app"},
	"user list":   {"kvcli user list"},
	"operators":   {"kvcli operators"},
	"events":      {"kvcli events --limit 20", "kvcli events -f"},
	"move-leader": {"kvcli move-leader 2 3"},
	"import":      {"kvcli import --jsonl users.jsonl", "kvcli import --json users.json --key-field id --prefix user/", "kvcli import --csv staff.csv --key-column id --whole-row", "kvcli import --csv staff.csv --key-column id --value-column email --encoding windows-1252", "kvcli import --from-dir site --prefix www/ --strict"},
	"verify":      {"kvcli verify --jsonl users.jsonl"},
	"export": {
		"kvcli export > all.jsonl", "kvcli export user/ --csv > users.csv", "kvcli export www/ --to-dir site",
	},
	"backup": {
		"kvcli backup sunday", "kvcli backup monday --since sunday", "kvcli backup before --at 2026-11-24T10:00:00Z",
	},
	"restore": {
		"kvcli restore monday",
		"kvcli restore monday --keyspace users --as users-then",
		"kvcli restore monday --keyspace shop --prefix tenant/acme/ --replace",
		"kvcli restore monday --check",
	},
	"undo":          {"kvcli undo orders/ --after -10m --until -5m", "kvcli --keyspace etcd undo /config/ --since 4711 --until 4711 --yes"},
	"bench run":     {"kvcli bench run --workload ycsb-a --duration 10s --json before.json", "kvcli bench run --mix read=80,scan=20 --distribution zipfian --scan-length 10-50", "kvcli bench run --workload-file workloads/workloada"},
	"bench load":    {"kvcli bench load --workload ycsb-a --keys 1000000"},
	"bench sweep":   {"kvcli bench sweep --p99 20ms", "kvcli bench sweep --rate 1000,2000,4000 --p99 20ms"},
	"bench compare": {"kvcli bench compare before.json after.json"},
	"source":        {"kvcli source setup.kv"},
	"use":           {"use users"},
	"exit":          {"exit"},
	"version":       {"kvcli version -o raw"},
	"help":          {"kvcli help import", "kvcli help formats"},

	"completion bash":       {"kvcli completion bash > ~/.local/share/bash-completion/completions/kvcli"},
	"completion zsh":        {"kvcli completion zsh > ~/.zfunc/_kvcli"},
	"completion fish":       {"kvcli completion fish > ~/.config/fish/completions/kvcli.fish"},
	"completion powershell": {"kvcli completion powershell > kvcli.ps1"},
}

// examplesOf returns the examples of cmd, or the examples of its subcommands if it has none.
func examplesOf(cmd *cobra.Command) []string {
	_, path, _ := strings.Cut(cmd.CommandPath(), " ")
	all, own := examples[path]
	if !own {
		for _, sub := range cmd.Commands() {
			all = append(all, examplesOf(sub)...)
		}
	}
	return all
}

//go:embed formats.txt
var formatsHelp string

// addHelp adds the help topics. It looks up examples only when help is requested, because the
// command tree is rebuilt for each line.
func addHelp(root *cobra.Command) {
	root.AddCommand(&cobra.Command{Use: "formats", Short: "Notation of keys and values, output formats, and import file formats", Long: formatsHelp})
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		if all := examplesOf(cmd); len(all) > 0 {
			cmd.Example = "  " + strings.Join(all, "\n  ")
		}
		cmd.LocalFlags().VisitAll(movePlaceholder)
		cmd.InheritedFlags().VisitAll(movePlaceholder)
		help(cmd, args)
	})
}

// movePlaceholder prepares a flag for printing in help. A usage text may begin with a placeholder
// in back quotes, such as `FILE`. pflag would print that word both after the flag and in the
// description, so movePlaceholder removes it from the text and makes it the flag's type name.
func movePlaceholder(f *pflag.Flag) {
	rest, ok := strings.CutPrefix(f.Usage, "`")
	if !ok {
		return
	}
	v := placeholderValue{Value: f.Value}
	v.name, f.Usage, _ = strings.Cut(rest, "` ")
	f.Value = v
	// pflag hides zero defaults and quotes string defaults only for its own types.
	if f.DefValue == "0s" || f.DefValue == "[]" {
		f.DefValue = ""
	} else if f.DefValue != "" && v.Value.Type() == "string" {
		f.DefValue = strconv.Quote(f.DefValue)
	}
}

// placeholderValue is a flag value whose type name is a placeholder.
type placeholderValue struct {
	pflag.Value
	name string
}

// Type implements pflag.Value.
func (v placeholderValue) Type() string { return v.name }
