"""The mutants of all scenarios about deploys."""

from tests.simulation import deploy_loaded_scenarios, deploy_reload_scenarios, deploy_scenarios

MUTANTS = deploy_scenarios.MUTANTS + deploy_reload_scenarios.MUTANTS + deploy_loaded_scenarios.MUTANTS
(TRUSTS_THE_SCAN,) = (mutant for mutant in MUTANTS if mutant.name == "an unloaded line is owed")
"""The rule of version 0.4."""
