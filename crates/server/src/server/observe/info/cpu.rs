//! INFO cpu.

use super::InfoContext;
use super::fields::Fields;
use crate::observe::process::{CpuScope, CpuTimes};

pub(super) fn write(_subject: &InfoContext<'_>, fields: &mut Fields) {
    for (of, suffix) in
        [(CpuScope::Process, ""), (CpuScope::Children, "_children"), (CpuScope::Thread, "_main_thread")]
    {
        let times = CpuTimes::read(of);
        fields.add(format!("used_cpu_sys{suffix}"), format_args!("{:.6}", times.system_s));
        fields.add(format!("used_cpu_user{suffix}"), format_args!("{:.6}", times.user_s));
    }
}
