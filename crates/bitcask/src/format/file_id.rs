//! The ids of data files, and the file names derived from them.

/// The number of a data file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct FileId(pub(crate) u32);

impl FileId {
    pub(crate) fn data_name(self) -> String {
        format!("{:010}.data", self.0)
    }

    pub(crate) fn hint_name(self) -> String {
        format!("{:010}.hint", self.0)
    }

    /// Returns the id in the file name `name`, if the name is ten digits followed by `suffix`.
    pub(crate) fn from_name(name: &str, suffix: &str) -> Option<Self> {
        let digits = name.strip_suffix(suffix)?;
        let is_ours = digits.len() == 10 && digits.bytes().all(|byte| byte.is_ascii_digit());
        digits.parse().ok().filter(|_| is_ours).map(Self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_name_is_ten_digits_and_a_suffix() {
        assert_eq!(FileId(42).data_name(), "0000000042.data");
        assert_eq!(FileId::from_name("0000000042.data", ".data"), Some(FileId(42)));
        for name in ["42.data", "000000004x.data", "0000000042.hint", "9999999999.data", ".data"] {
            assert_eq!(FileId::from_name(name, ".data"), None, "{name}");
        }
    }
}
