//! The numbers of the operations on a setting (`AlterConfigOp.OpType`).

pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;
