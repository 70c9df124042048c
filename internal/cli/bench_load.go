package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/kvd-db/kvd/internal/load"
)

func newBenchLoad(c *invocation) *cobra.Command {
	var flags benchFlags
	cmd := &cobra.Command{
		Use:   "load",
		Short: "Write the records of a workload, for later runs with --skip-load",
		Long: `load writes the initial records of a workload, and runs no operations. Give run and sweep the same flags,
and --skip-load. The workloads put, get, scan and tx share their records, and so do ycsb-a..f.

If one of the keys holds data that no benchmark wrote, load changes nothing and exits with code 4.`,
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			o, err := c.benchOptions(cmd, &flags)
			if err != nil {
				return err
			}
			target, err := c.claimedTarget(cmd.Context(), o)
			if err != nil {
				return err
			}
			res, err := load.Load(cmd.Context(), target, o)
			if err != nil {
				return err
			}
			c.note = plural(int64(res.Records), "record")
			return c.document(res, func(w io.Writer) error {
				_, err := fmt.Fprintln(w, res)
				return err
			})
		},
	}
	flags.addData(c, cmd)
	return cmd
}
