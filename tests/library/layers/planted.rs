//! The tests catch each planted bug of indexes, queues and migrations.

use super::model;
use super::shared::{indexes, migrations, queues};
use crate::planted;

planted::searches! {
    model::indexes_and_rows_agree_through_expiry_builds_and_power_losses {
        "entry_outlives_row" => "expires at another time than its entry",
        "build_before_guard" => "has no entry for the key",
    }
    indexes::entries_have_the_expiry_time_or_lease_of_their_row {
        "entry_outlives_row" => "expires at another time than its entry",
    }
    indexes::a_duplicate_names_both_rows_and_writes_nothing {
        "build_before_guard" => "has no entry for the key",
    }
    queues::a_late_acknowledgement_writes_nothing {
        "ack_ignores_attempt" => "Error::JobLost",
    }
    migrations::a_migration_of_rows_that_fails_half_way_resumes {
        // The next call misses the rows, and starts over.
        "cursor_commits_alone" => "new.expiry(&100)",
    }
}
