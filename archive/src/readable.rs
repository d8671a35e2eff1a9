//! Reads the objects that retention keeps, before it gives up older ones. Listings do not show damage.

use crate::error::{Error, Result};
use crate::objects::Floor;
use crate::plan::Plan;
use crate::survey::Survey;
use crate::time::Time;
use std::cell::OnceCell;

/// One reading of an archive. Its methods return [`Error::Interrupted`] once `goes_on` returns false.
pub(crate) struct Reading<'a> {
    pub survey: &'a Survey,
    pub goes_on: &'a dyn Fn() -> bool,
    /// The first lost object of a base.
    pub damage: OnceCell<Error>,
}

/// Repeats listings that fail, because a cut listing looks like a loss.
pub(crate) fn twice<T>(list: impl Fn() -> Result<T>) -> Result<T> {
    list().or_else(|_| list())
}

impl Reading<'_> {
    fn step(&self) -> Result<()> {
        if (self.goes_on)() { Ok(()) } else { Err(Error::Interrupted) }
    }

    fn is_whole(&self, read: Result<()>) -> Result<bool> {
        match read {
            Err(error) if error.is_loss() => {
                tracing::warn!(%error, "a base cannot be read, so restores need an older one");
                self.damage.get_or_init(|| error);
                Ok(false)
            }
            read => read.map(|()| true),
        }
    }

    fn plan(&self, base_by: Option<Time>) -> Result<Plan> {
        twice(|| self.survey.plan(None, None, base_by))
    }

    /// Reads the newest state, as a restore does. Returns the floor of the base that it needs.
    pub(crate) fn newest(&self) -> Result<Floor> {
        // A plan skips a base that lacks parts, without an error.
        if let Some((line, number, _)) = self.survey.bases().last() {
            self.is_whole(twice(|| self.survey.parts_of(line, number)).map(drop))?;
        }
        let mut plan = self.plan(None)?;
        while let Err(error) = plan.read_base(&mut |_, _| self.step()) {
            self.is_whole(Err(error.clone()))?;
            let before = Time::from_ms(plan.base.time_ms.saturating_sub(1));
            plan = self.plan(Some(before)).or(Err(error))?;
        }
        plan.read_log(&mut |_, _| self.step())?;
        Ok(self.survey.floor_at((plan.base_line, plan.base_number, plan.base.time_ms)))
    }

    /// Lowers `wanted` to `newest`, which was read already, and further until its base can be read.
    pub(crate) fn floor(
        &self,
        wanted: Option<Floor>,
        newest: Option<Floor>,
    ) -> Result<Option<Floor>> {
        let Survey { bucket, .. } = self.survey;
        let read = |floor: Floor| {
            let parts = twice(|| self.survey.parts_of(floor.line, floor.base))?;
            bucket.read_each(&parts, Clone::clone, |_, _, it| it.and_then(|_| self.step()))
        };
        let is_readable = |it| Ok(Some(it) == newest || self.is_whole(read(it))?);
        self.survey.highest_floor(wanted.min(newest.or(wanted)), is_readable)
    }
}
